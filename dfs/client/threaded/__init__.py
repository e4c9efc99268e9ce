"""What the blocking and the asyncio API share: they run the client on a reactor in a thread of its own.

reactor_thread  that thread, and the wrappers of the client's calls
output_file     a file that is open for writing
"""
