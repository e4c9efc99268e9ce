from bench.scale.objects import main

main()
