start_ai_quickstart
upstream 8000
SLACK_WEBHOOK_URL=http://127.0.0.1:8000/services/not/real
