"""`dfs completion SHELL`: a script that asks :mod:`dfs.cli.complete` at each press of the Tab key."""

import argparse
import sys

from dfs.cli.command import Command, Parser

SCRIPTS = {
    "bash": """\
# Completion of dfs for bash: put `source <(dfs completion bash)` into ~/.bashrc
_dfs() {
    local found word
    COMPREPLY=()
    mapfile -t found < <(dfs complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
    for word in "${found[@]}"; do COMPREPLY+=("$(printf %q "$word")"); done
    [[ ${#COMPREPLY[@]} = 1 && ${COMPREPLY[0]} = */ ]] && compopt -o nospace
    return 0
}
complete -o default -F _dfs dfs
""",
    "zsh": """\
#compdef dfs
# Completion of dfs for zsh: put `source <(dfs completion zsh)` into ~/.zshrc, after compinit
_dfs() {
    local -a found
    found=("${(@f)$(dfs complete "${(@Q)words[2,CURRENT]}" 2>/dev/null)}")
    found=("${(@)found:#}")
    if (( $#found )); then
        compadd -S '' -- "${(@M)found:#*/}"
        compadd -- "${(@)found:#*/}"
    else
        _files
    fi
}
compdef _dfs dfs
""",
    "fish": """\
# Completion of dfs for fish: dfs completion fish > ~/.config/fish/completions/dfs.fish
function __dfs_complete
    set -l found (dfs complete (commandline -opc)[2..-1] (commandline -ct) 2>/dev/null)
    if set -q found[1]
        printf '%s\\n' $found
    else
        __fish_complete_path (commandline -ct)
    end
end
complete -c dfs -f -a '(__dfs_complete)'
""",
}


def completion(options: argparse.Namespace) -> int:
    """`dfs completion SHELL`: print the completion script for that shell."""
    sys.stdout.write(SCRIPTS[options.shell])
    return 0


def _completion_flags(parser: Parser) -> None:
    parser.add_argument("shell", choices=("bash", "zsh", "fish"), help="your shell")


COMPLETION = Command(completion, _completion_flags)
