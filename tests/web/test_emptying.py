"""Tests that emptying a topic in the console deletes only the records that the preview counted."""

from quorumlog.admin import Admin
from tests.web.shop import write


def test_only_the_previewed_records_of_the_same_topic_are_deleted(api, serve, cluster):
    topic = cluster.create_topic(partitions=2)
    write(cluster, topic, 3, partition=1)
    preview = api.get("topic/emptying", name=topic)
    assert preview["records"] == "3"
    body = {"id": preview["id"], "ends": preview["ends"]}
    write(cluster, topic, 1, partition=1)

    serve(cluster.bootstrap_servers, is_read_only=True).post("topic/emptying", body, name=topic, expect=403)
    for change in ({"id": "of an earlier topic"}, {"ends": {"1": "-1"}}, {"ends": {"1": "3", "2": "0"}}):
        assert api.http.post("topic/emptying", params={"name": topic}, json=body | change).is_client_error
    assert len(cluster.records(topic)) == 4

    api.post("topic/emptying", body, name=topic)
    assert [record.offset for record in cluster.records(topic)] == [3]


def test_a_compacted_topic_is_refused_with_the_remedy(api, cluster):
    with Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("prices", configs={"cleanup.policy": "compact"})
    assert "compact,delete" in api.get("topic/emptying", name="prices", expect=400)["error"]["message"]
