"""An example plug-in for meshkit-chaos."""
