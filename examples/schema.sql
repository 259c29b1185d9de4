-- The tables of the examples. Run it once at a gateway: dunlin sql < examples/schema.sql

-- All additions to a COUNTER survive, whoever made them.
CREATE TABLE inventory(item TEXT PRIMARY KEY, amount INTEGER COUNTER);

-- A MAX column keeps the greatest value.
CREATE TABLE scores(player TEXT PRIMARY KEY, best INTEGER MAX);

-- Other columns keep the latest value. Two people may change different lines of a note.
CREATE TABLE notes(title TEXT, line INTEGER, text TEXT, PRIMARY KEY(title, line));
