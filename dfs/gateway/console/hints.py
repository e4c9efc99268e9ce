"""Rewords the hints of errors, which are written for the command, for somebody who fills in a form.  Pure."""

import re

FIELDS = {
    "add --no-history": 'tick "Accept a bucket without history"',
    "add --no-encrypt": 'untick "Encrypt the files"',
    "give --take-over": 'use "Take the target over"',
    "give --leave-out to a mirror of all buckets": 'use "Leave buckets out"',
    "with --machine": 'under "Machine that has the folder"',
    "run the same command again": "try again",
}
"""What a form says in place of these words.  Each text in quotes is a label in static/."""

FLAG = re.compile(r"(?<![\w-])--[a-z]")
_BETWEEN_STEPS = re.compile(r"(; |, or |\. )")


def for_form(hint: str) -> str:
    """A hint that names fields in place of flags.  A step that needs a flag for which no form has a field is left
    out.
    """
    for words, field in FIELDS.items():
        hint = hint.replace(words, field)

    parts = ["", *_BETWEEN_STEPS.split(hint)]
    text = ""
    for separator, step in zip(parts[::2], parts[1::2], strict=True):
        if not FLAG.search(step):
            text += separator + step if text else re.sub("^(or|else) ", "", step)
    return text


def sentence(message: str, hint: str = "") -> str:
    """An error as a page shows it.  Commands stand between quotes, because a page would show the backticks."""
    hint = for_form(hint)
    text = f"{message.removesuffix('.')}; {hint}" if hint else message
    text = re.sub(r"`([^`]+)`", r'"\1"', text)
    if not re.match(r"\w+://", text):
        text = text[:1].upper() + text[1:]
    return text + ("" if text.endswith((".", "?")) else ".")
