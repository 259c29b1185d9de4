#!/usr/bin/env python3
"""Logs each number of standard input as a temperature, and prints the latest one of each room.

usage: logger.py FOLDER KEY_FILE ROOM
"""
import pathlib
import signal
import sys

import dunlin

folder, key_file, room = sys.argv[1:]
signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # so that a stop keeps the last readings

with dunlin.open(folder, group=pathlib.Path(key_file)) as db:
    for line in sys.stdin:
        offset = float(db.kv.get(f"offset/{room}", 0))  # any peer may calibrate this sensor
        db.append("air", temperature=float(line) + offset, tags={"room": room})
    db.sync()
    for row in db.query("SELECT room, temperature FROM air('latest') ORDER BY room"):
        print("%s: %g" % row)
