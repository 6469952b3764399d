"""The job that fills the disks of a Compose cluster, and follows the manual back."""
