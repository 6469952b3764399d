"""Tests of the runbook entries about the audit log, failed logins and expiring certificates."""

import ssl

import pytest

from quorumlog.testing import LocalCluster
from tests.chaos.disks import allocate_all
from tests.cli.conftest import run
from tests.cluster.images import Images
from tests.runbook.stage import SCENARIO, repeating
from tests.support.ports import free_port
from tests.support.waiting import wait_until

__all__ = ["run"]  # a fixture

pytestmark = SCENARIO


@pytest.mark.needs("mounts")
def test_the_audit_log_resumes_when_its_disk_has_room(follow, tmp_path):
    audit_dir = tmp_path / "audit"
    with (
        Images(tmp_path, [audit_dir], image_bytes=16 << 20),
        LocalCluster(nodes=1, settings={"audit_log_file": audit_dir / "audit.log"}) as cluster,
        follow("AuditLogLost", cluster) as operator,
        repeating(cluster.create_topic, pause_s=0.3),
    ):
        with (audit_dir / "ballast").open("wb") as ballast:
            allocate_all(ballast.fileno(), audit_dir)
        operator.sees_alert()

        (audit_dir / "ballast").unlink()

        operator.sees_recovery()
        cluster.create_topic("later")
        wait_until(lambda: "later" in (audit_dir / "audit.log").read_text())


def test_logins_succeed_with_the_corrected_password(follow, run):
    port = free_port()
    listeners = f"PLAINTEXT://{{kafka}},SASL_PLAINTEXT://127.0.0.1:{port}"
    settings = {"kafka_listen": listeners, "kafka_advertised": "", "authorization": "none"}
    with LocalCluster(nodes=1, settings=settings) as cluster, follow("AuthenticationsFail", cluster) as operator:
        operator.do("users", "create", "shop", answer="the right password\n")

        def log_in(password, status):
            login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "shop"}
            options = [f"-X{name}={value}" for name, value in (login | {"sasl.password": password}).items()]
            assert run("topics", "list", "-b", f"127.0.0.1:{port}", *options).exit_code == status

        with repeating(lambda: log_in("a wrong password", 1), pause_s=0.1):
            operator.sees_alert()

        assert any("shop" in line and "127.0.0.1" in line for line in cluster.log(1).splitlines())

        log_in("the right password", 0)
        operator.sees_recovery()


def test_a_renewed_certificate_is_read_without_a_restart(follow, run, tmp_path):
    certs = tmp_path / "certs"
    certificate, key = certs / "listener-127.0.0.1.pem", certs / "listener-127.0.0.1.key"

    def renew(*options):
        """Renew the listener's certificate as documented: delete it and its key, and run `quorumlog certs` again."""
        certificate.unlink(missing_ok=True)
        key.unlink(missing_ok=True)
        assert run("certs", "--dir", certs, "--cluster-id", "prod", "--listener", "127.0.0.1", *options).exit_code == 0

    renew()
    port = free_port()
    listeners = {"kafka_listen": f"PLAINTEXT://{{kafka}},SSL://127.0.0.1:{port}", "kafka_advertised": ""}
    settings = listeners | {"tls_certificate_file": certificate, "tls_key_file": key, "authorization": "none"}
    with LocalCluster(nodes=1, settings=settings) as cluster, follow("CertificateExpires", cluster) as operator:

        def served_certificate():
            return ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate(("127.0.0.1", port), timeout=30))

        renew("--days", 3)
        operator.sees_alert()

        operator.run("quorumlog nodes list", shows="expires")
        renew()

        operator.sees_recovery()
        wait_until(lambda: served_certificate() == ssl.PEM_cert_to_DER_cert(certificate.read_text()))
