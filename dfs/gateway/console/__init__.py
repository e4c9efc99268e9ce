"""The web console, and the gateway's metrics (doc/console.md).

routes     the handler of each address; errors become messages
cluster/   the pages about the cluster: Safety, Disks, Growth, Backup and Notifications
files      folders, uploads, downloads; rename, move and delete
new_names  what to ask before a rename or a move
home       the folder where a user lands, and what the user may do in a folder
sharing    shared links
search     finds files and folders by a part of their name
details    one file: metadata, copies or shards, lock, versions
archive    folders and selections as a streamed ZIP
past       moments, what differs from now, restoring
moves      finds the files that were moved since a moment
trash      what was deleted, as files and folders
settings   the settings of a bucket
access     users, keys, quotas
rights     what a user can really do, and why
manual     the manual as web pages, without a login
metrics    counts the gateway's requests and reports them to the leader
call       one request of a user, as a handler sees it
hints      pure: rewords the hints of errors for forms
https      pure: where the sign-in page sends a browser that came by plain HTTP
sign_on    single sign-on, and temporary keys
sessions   who is signed in
tokens     pure: signed text for tickets, sessions and links
static/    the pages: plain JavaScript modules that need no build
"""
