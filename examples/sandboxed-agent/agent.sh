# A stand-in for a coding agent. It has no token, and uses GitHub's usual URL.
set -e
git clone -q https://github.com/acme/app.git
cd app

curl -fsS "$OPENAI_BASE_URL/chat/completions" -H 'Content-Type: application/json' \
    -d '{"model": "demo", "messages": [{"role": "user", "content": "Hello"}]}' | jq -r '.choices[0].message.content' >greeting.txt
git add greeting.txt
git -c user.name=Agent -c user.email=agent@example.com commit -q -m 'Add a greeting'

git push origin HEAD:main || until git push -q origin HEAD:main 2>/dev/null; do sleep 2; done
