"""InfluxData's libraries, and the plugins of Signal K and ioBroker, over verified HTTPS."""
# check: long root packages=iproute2,python3-venv
import os
import re
import subprocess

from tests.interop.clients.common import HERE, INSTALLED, PYTHON, URL, is_quiet, start_server, using
from tests.support.rig import TIMEOUT_SECONDS, expect, same


def run(command, **environment):
    return subprocess.run(command, text=True, capture_output=True, timeout=TIMEOUT_SECONDS,
                          env={**os.environ, **environment})


def writes_and_reads(server, command, **trust):
    """Runs a client without and with the variables that make it trust the authority."""
    command += [URL, server.dunlin("token", "add", "client", "--read", "--write")]
    stranger = run(command)
    expect(stranger.returncode and re.search("(?i)certificat", stranger.stderr), stranger)
    done = run(command, **trust)
    same(done.stderr, done.stdout, '10000 49995000 2499.75 a "b", c\n' * 2)
    is_quiet(server)


@using("python")
def test_python(rig):
    server = start_server(rig)
    writes_and_reads(server, [PYTHON, HERE / "python/client.py"], AUTHORITY=server.authority)


@using("go")
def test_go(rig):
    server = start_server(rig)
    writes_and_reads(server, [INSTALLED / "go-client"], SSL_CERT_FILE=server.authority)


@using("java")
def test_java(rig):
    server, store = start_server(rig), rig.folder / "trusted.p12"
    run(["keytool", "-importcert", "-noprompt", "-file", server.authority, "-keystore", store,
         "-storepass", "dunlin"]).check_returncode()
    libraries = (INSTALLED / "java/classpath").read_text()
    trust = f"-Djavax.net.ssl.trustStore={store} -Djavax.net.ssl.trustStorePassword=dunlin"
    writes_and_reads(server, ["java", "-cp", libraries, HERE / "java/Client.java"],
                     JAVA_TOOL_OPTIONS=trust)


def plugin(server, name, token):
    done = run(["node", HERE / "node/plugins.cjs", name, URL, token],
               NODE_EXTRA_CA_CERTS=server.authority, NODE_PATH=INSTALLED / "node/node_modules")
    expect(done.returncode == 0, done.stderr)
    return done.stdout.strip()


@using("node")
def test_signal_k(rig):
    server = start_server(rig)
    plugin(server, "signalK", server.dunlin("token", "add", "boat", "--write"))
    same("speeds", server.sql('SELECT count(*), max(value) FROM "navigation.speedOverGround"'),
         [[200, 199]])
    is_quiet(server)


@using("node")
def test_iobroker(rig):
    server = start_server(rig)
    token = server.dunlin("token", "add", "iobroker", "--read", "--write")
    server.dunlin("retention", "set", "*", "--database", "iobroker", "--raw", "365d", "--yes")
    same("where the metadata is", [plugin(server, f"ioBroker{n}", token) for n in (2, 2, 1)],
         ["none", "fields", "fields"])
    same("values", server.sql('SELECT value FROM "zigbee.0.499.temperature"'), [[499]] * 3)
    is_quiet(server)
