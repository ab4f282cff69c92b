version: 1
scenarios:
	- id: a
