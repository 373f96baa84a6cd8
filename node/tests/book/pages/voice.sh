start_ai_quickstart
echo dummy >openai.key
