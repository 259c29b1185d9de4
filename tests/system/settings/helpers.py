"""The functions that the tests of settings share."""
from tests.support.rig import expect, same


def errors_of(rig, role, settings):
    (rig.folder / "checked.toml").write_text(settings)
    done = rig.run(f"dunlin-{role}", "check", "--config", "checked.toml")
    return done.stdout + done.stderr


def start_broker(rig):
    """Starts a mosquitto that logs each packet, and returns its URL."""
    port = rig.free_port()
    (rig.folder / "broker.conf").write_text(
        f"listener {port} 127.0.0.1\nallow_anonymous true\nlog_type all\n")
    rig.start_broker("broker.conf", port)
    return f"mqtt://127.0.0.1:{port}"


def await_text(rig, file, *texts):
    for text in texts:
        rig.eventually(lambda: expect(text in (rig.folder / file).read_text(), f"no {text!r}"))


def await_rows(node, query, rows):
    node.rig.eventually(lambda: same(f"{query} on {node.name}", node.sql(query), rows))
