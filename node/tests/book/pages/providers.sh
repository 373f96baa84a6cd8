start_ai_quickstart
echo dummy >groq.key
