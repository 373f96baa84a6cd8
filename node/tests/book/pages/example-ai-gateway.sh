enter_example ai-gateway
OPENAI_API_KEY=not-a-real-key ANTHROPIC_API_KEY=not-a-real-key SLACK_WEBHOOK_URL=http://127.0.0.1:8000/services/not/real
upstream 8000
background is_listening 'python3 /repository/node/tests/book/model.py 8001'
# after: octelium-node test
is_caught teams.yaml '/members: {groups: \[support\]}/d'
is_caught teams.yaml 's/members: {groups: \[research/&, support/'
is_caught models.yaml 's/maxCost > /maxCost > 100.0 * /'
is_caught teams.yaml 's/models: \[fast\]/models: [fast, smart]/'
is_caught teams.yaml 's/models: \[fast, smart\]/models: [fast]/'
# after: octeliumctl apply
# A mock plays the providers.
sed 's|targetsOnly: true,|& url: "http://127.0.0.1:8001",|' manifests/models.yaml | octeliumctl apply -
