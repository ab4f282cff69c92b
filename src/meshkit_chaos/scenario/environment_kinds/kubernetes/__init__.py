"""The ``kubernetes`` environment kind: members are the pods of a StatefulSet or Deployment."""
