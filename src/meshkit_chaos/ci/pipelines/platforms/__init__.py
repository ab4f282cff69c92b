"""What differs between GitHub, Azure and GitLab. Start with ``interface``."""
