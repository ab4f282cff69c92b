"""The entry point of the API's worker process."""

import sys

from meshkit_chaos.api.worker import serve

if __name__ == "__main__":
    serve(int(sys.argv[1]), int(sys.argv[2]))
