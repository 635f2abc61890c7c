"""The differential test: the same seeded requests go to MinIO and to Onggi, and the answers are compared."""
