# From the root of the repository:  docker build -f examples/etcd/kubernetes/job/Dockerfile -t REGISTRY/meshkit-chaos .
FROM python:3.15-slim
COPY pyproject.toml README.md LICENSE NOTICE /source/
COPY src /source/src
RUN pip install --no-cache-dir '/source[postgres,s3]'
USER 65532
ENTRYPOINT ["meshkit-chaos"]
