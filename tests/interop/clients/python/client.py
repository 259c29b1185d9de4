"""Writes 10,000 points with each of InfluxData's two clients, and prints what InfluxQL finds.

usage: [AUTHORITY=FILE] client.py URL TOKEN
"""
import os
import sys
import time
from urllib.parse import urlsplit

import influxdb
import influxdb_client

url, token = sys.argv[1:]
authority, start = os.environ.get("AUTHORITY"), time.time_ns() - 3 * 3600 * 10**9


def points(name):
    return [{"measurement": name, "tags": {"room": f"room {i % 100}"}, "time": start + i * 10**9,
             "fields": {"n": i, "t": i / 4, "on": True, "note": 'a "b", c'}} for i in range(10000)]


# Without verify_ssl, this client checks no certificate.
first = influxdb.InfluxDBClient(urlsplit(url).hostname, urlsplit(url).port, password=token,
                                database="home", ssl=True, verify_ssl=authority or True)
first.create_database("home")
first.write_points(points("v1"))

with influxdb_client.InfluxDBClient(url, token, org="house", ssl_ca_cert=authority) as second:
    assert second.ping() and second.ready() and second.buckets_api().find_bucket_by_name("home")
    with second.write_api() as writer:
        writer.write("home", record=points("v2"))

# The client of version 2 reads only with Flux.
for name in "v1", "v2":
    (row,) = first.query(f'SELECT count("on"), sum(n), max(t), last(note) FROM {name}').get_points()
    print(row["count"], row["sum"], row["max"], row["last"])
