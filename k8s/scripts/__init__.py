"""The modules behind the commands in k8s/. They need only the standard library. What builds the image also runs on Python 3.10."""
