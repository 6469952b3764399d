"""Tests of the Helm chart on a real Kubernetes: `make weekly JOB=kubernetes`, or `python -m tests.kubernetes [STEP...]`.

    KUBECONFIG            an administrator's access to a Kubernetes for tests. The job uses a namespace of its own.
    QUORUMLOG_IMAGE       the image of this working tree, which that Kubernetes has or can pull
    QUORUMLOG_OLD_IMAGE   the same for the last commit in tests/upgrade/releases.txt

The job `kubernetes-runbook`, or `python -m tests.kubernetes.runbook [STEP...]`, needs the same.

Without a default StorageClass, the job creates local volumes, and must run as root on the only machine of that Kubernetes.
"""
