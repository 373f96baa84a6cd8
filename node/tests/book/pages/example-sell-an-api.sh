enter_example sell-an-api
