"""The commands that run scenarios, manage environments and recover from crashes."""
