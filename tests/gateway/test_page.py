"""Tests that the gateway behaves as its documentation pages and its OpenAPI description say."""

import subprocess
import sys

import pytest

from tests.docs.blocks import ROOT, follow

# The description cannot say which bodies fit a format or a schema, nor which names exist.
CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance,use_after_free"
PARAMETERS = """[parameters]
"path.topic" = "fuzzed"
"path.partition" = 0
"path.group" = "g"
"path.instance" = "i"
"query.timeout" = 0
"""


@pytest.mark.slow
def test_curl_produces_and_consumes_by_the_page(cluster, tmp_path):
    words = [sys.executable, "-m", "quorumlog.cli.main", "gateway", "--port", "0", "-b", cluster.bootstrap_servers]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
        try:
            url = process.stdout.readline().split()[-1].rstrip("/")
            page = "".join((ROOT / "docs" / folder / "gateway.md").read_text() for folder in ("features", "reference"))
            page = page.replace("http://127.0.0.1:19082", url)
            follow(page, tmp_path, {"QUORUMLOG_BOOTSTRAP_SERVER": cluster.bootstrap_servers, "no_proxy": "127.0.0.1"})
        finally:
            process.terminate()
    assert process.returncode == 0


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.timeout(900)
@pytest.mark.parametrize("parameters", ["", PARAMETERS], ids=["any names", "names that exist"])
@pytest.mark.needs("schemathesis")
def test_schemathesis_finds_no_response_that_is_not_described(rest, cluster, tmp_path, parameters):
    """Fuzzing the gateway with Schemathesis finds no server error, and no response outside the OpenAPI description.

    Event streams are excluded because they never end. Deleting the prepared instance is excluded because the other requests need
    it.
    """
    if parameters:
        cluster.create_topic("fuzzed")
        rest.instance("g", "binary", name="i")
    (tmp_path / "schemathesis.toml").write_text(parameters)
    left_out = "stream_events|delete_instance" if parameters else "stream_events"
    options = ["--checks", CHECKS, "--max-examples", "20", "--exclude-operation-id-regex", left_out, "--request-timeout", "70"]
    phases = ["--phases", "coverage,fuzzing" if parameters else "fuzzing"]  # the refusal of each missing topic takes a second
    subprocess.run(["schemathesis", "run", f"{rest.gateway.url}openapi.json", *options, *phases], cwd=tmp_path, check=True)
