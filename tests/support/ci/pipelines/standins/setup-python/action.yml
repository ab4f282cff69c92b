name: stand-in for actions/setup-python
description: A new virtual environment that sees what the tests' own has, so that installing downloads nothing that is there.
inputs:
  python-version: {description: "as the real one; the stand-in has the tests' Python", default: ""}
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        venv=$(mktemp -d)
        "$STANDIN_PYTHON" -m venv --without-pip "$venv"
        "$STANDIN_PYTHON" -c 'import sysconfig; print(sysconfig.get_path("purelib"))' > "$(echo "$venv"/lib/python*/site-packages)/tests.pth"
        echo "$venv/bin" >> "$GITHUB_PATH"
