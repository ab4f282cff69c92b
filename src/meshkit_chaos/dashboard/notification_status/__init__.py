"""The dashboard page that shows which notifications and tickets were sent, are waiting or failed."""
