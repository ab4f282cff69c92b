"""The former name of ``notify``. It remains for ``deliver.signing``, which webhook receivers import."""
