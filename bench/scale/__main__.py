"""`python -m bench.scale`: see bench.scale.objects."""

from bench.scale.objects import main

main()
