"""An environment kind whose members are small web servers, each in a local process."""
