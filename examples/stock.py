#!/usr/bin/env python3
"""A stock count that several vans change, also while they are offline.

usage: stock.py FOLDER KEY_FILE [ITEM CHANGE]
"""
import pathlib
import sys

import dunlin

folder, key_file, *change = sys.argv[1:]

with dunlin.open(folder, group=pathlib.Path(key_file)) as db:
    # All additions to a COUNTER stay, whoever has made them.
    db.execute("CREATE TABLE IF NOT EXISTS stock(item TEXT PRIMARY KEY, amount INTEGER COUNTER)")
    if change:
        item, by = change[0], int(change[1])
        with db.transaction():
            have, = db.query("SELECT total(amount) FROM stock WHERE item = ?", [item]).fetchone()
            if have + by < 0:
                sys.exit(f"This van knows of only {have:.0f}.")
            db.execute("INSERT INTO stock VALUES(?1, ?2) ON CONFLICT DO UPDATE SET amount = amount + ?2",
                       [item, by])
    try:
        db.sync(timeout=5)
    except TimeoutError:
        print("No other peer is here. The count will catch up later.", file=sys.stderr)
    for item, amount in db.query("SELECT item, amount FROM stock ORDER BY item"):
        print(f"{item}: {amount}")
