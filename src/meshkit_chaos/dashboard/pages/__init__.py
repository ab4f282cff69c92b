"""One module or folder for each page. A page is a function from the data sources and a path to HTML."""
