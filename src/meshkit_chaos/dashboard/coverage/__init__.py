"""The dashboard page that shows which module was tested with which fault, and when."""
