#!/usr/bin/env python3
"""A to-do list that several machines share.

usage: todo.py FOLDER KEY_FILE [add TEXT | done TEXT | watch]
"""
import pathlib
import sys

import dunlin

folder, key_file, command, text = [*sys.argv[1:], "", ""][:4]


def show(todo):
    for title, item in todo.items():
        print("[x]" if item.get("done") else "[ ]", title, flush=True)


with dunlin.open(folder, group=pathlib.Path(key_file)) as db:
    todo = db.documents("todo")
    if command in ("add", "done"):
        todo.patch(text, done=command == "done")
    if command == "watch":
        for event in db.events():
            if event.kind == "change":
                print("To do:")
                show(todo)
    try:
        db.sync(timeout=5)
    except TimeoutError:
        print("No other peer is here. The list will catch up later.", file=sys.stderr)
    show(todo)
