"""Gateway API's conformance suite: building it, and running it against the chart."""
