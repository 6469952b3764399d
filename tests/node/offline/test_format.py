"""Tests of `quorumlog format --config`, which takes its arguments from the node's config file."""

from click.testing import CliRunner

from quorumlog.node.offline.formatting import format_command


def formatted(tmp_path, node_id, *options):
    file = tmp_path / "node.toml"
    file.write_text(f"node_id = {node_id}\ncluster_id = 'shop'\ndata_dir = '{tmp_path / 'data'}'\nvoters = '7@127.0.0.1:1'\n")
    return CliRunner().invoke(format_command, [*options, "--config", str(file)])


def test_the_file_gives_the_directory_and_the_ids(tmp_path):
    result = formatted(tmp_path, 7)
    assert result.exit_code == 0 and f"formatted {tmp_path / 'data'} for node 7 of cluster 'shop'" in result.output, result.output


def test_an_option_overrides_the_file(tmp_path):
    assert "for node 8 of cluster 'shop'" in formatted(tmp_path, 7, "--node-id", "8").output


def test_a_wrong_file_formats_nothing(tmp_path):
    result = formatted(tmp_path, "'seven'")
    assert result.exit_code != 0 and "node_id" in result.stderr and not (tmp_path / "data").exists()
