"""The helpers of the built-in injector: their scripts, their manifests, and the connections to them."""
