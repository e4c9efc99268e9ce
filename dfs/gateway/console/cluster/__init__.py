"""The calls behind the console's pages about the cluster: Safety, Growth and Notifications.

health         the document of the Safety page, also while the cluster is away; what a loss would cost
counter        runs the census in the background while somebody looks at that page
growth         the graphs; the lines that add a disk or a machine
notifications  who is told of problems

These are pure:

layout         the disks and machines in a status, and what people call them
census         all chunks, counted by how many losses they survive
picture        the lines and the machines, ready to be drawn
verdict        the sentence that says whether the files are safe
advice         what to do, in the commands that fit how the cluster was started
events         what happened lately
room           how much more fits, and when the disks will be full
words          numbers and lists in sentences
"""
