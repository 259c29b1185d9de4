"""Times, durations and buckets, in microseconds."""
import datetime as dt
import re
import time
from zoneinfo import ZoneInfo

SECOND, MINUTE, HOUR, DAY = 10**6, 60 * 10**6, 3600 * 10**6, 86400 * 10**6
UNITS = {"d": DAY, "h": HOUR, "m": MINUTE, "s": SECOND, "ms": 1000, "us": 1}
EPOCH = dt.datetime(1970, 1, 1, tzinfo=dt.timezone.utc)
ORIGIN = 1704067200 * SECOND  # Monday, 2024-01-01
NOW = int(time.time()) * SECOND


def micros(date):
    return (date - EPOCH) // dt.timedelta(microseconds=1)


def date_of(at):
    return EPOCH + dt.timedelta(microseconds=at)


def duration(text):
    if not re.fullmatch(r"[+-]?(\d+(ms|us|[dhms]))+", text):
        raise ValueError(f"{text} is no duration")
    length = sum(int(n) * UNITS[unit] for n, unit in re.findall(r"(\d+)([a-z]+)", text))
    return -length if text[0] == "-" else length


def parse_time(text):
    if text.startswith("now"):
        return NOW + duration(text[3:] or "0s")
    if not re.match(r"\d{4}-", text):
        return ORIGIN + duration(text)
    date = dt.datetime.fromisoformat(text)
    return micros(date.replace(tzinfo=date.tzinfo or dt.timezone.utc))


def iso(at):
    return date_of(at).isoformat().replace("+00:00", "Z")


def time_text(at):
    """Writes a time as a test would."""
    if abs(at - NOW) < 2 * DAY:
        text, rest = "now-" if at < NOW else "now+", abs(at - NOW)
    elif 0 <= at - ORIGIN < 60 * DAY:
        text, rest = "", at - ORIGIN
    else:
        return iso(at)
    parts = ""
    for unit, length in UNITS.items():
        n, rest = divmod(rest, length)
        parts += f"{n}{unit}" if n else ""
    return text + (parts or "0h")


def bucket_at(at, every, zone):
    """Returns the start of the bucket that contains a time, and that of the next bucket."""
    zone = ZoneInfo(zone or "UTC")
    local = date_of(at).astimezone(zone)
    n, unit = re.fullmatch(r"(\d+)(.*)", every).groups()
    if unit in ("mo", "y"):
        length = int(n) * (12 if unit == "y" else 1)
        first = ((local.year - 1970) * 12 + local.month - 1) // length * length
        return tuple(micros(dt.datetime(1970 + month // 12, month % 12 + 1, 1, tzinfo=zone))
                     for month in (first, first + length))
    length, shift = (int(n) * 7 * DAY, 3 * DAY) if unit == "w" else (duration(every), 0)
    wall = micros(local.replace(tzinfo=dt.timezone.utc))
    past = (wall + shift) % length
    if length <= HOUR:  # these keep their length when the clocks change
        return at - past, at - past + length
    return tuple(micros(date_of(edge).replace(tzinfo=zone))
                 for edge in (wall - past, wall - past + length))


def buckets(start, end, every, zone):
    """Yields the buckets that overlap a range."""
    while start < end:
        bucket = bucket_at(start, every, zone)
        yield bucket
        start = bucket[1]
