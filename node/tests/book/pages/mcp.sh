# Nothing listens there, so no local model is found.
export OLLAMA_HOST=127.0.0.1:9
# There is no network, so another stdio server stands in. node/tests/system/mcp.rs runs the real one.
sed 's/"echo"/"read_file"/' /repository/node/tests/mcp/stdio.py >/usr/local/bin/stdio.py
printf '#!/bin/sh\nexec python3 /usr/local/bin/stdio.py\n' >/usr/local/bin/npx
chmod +x /usr/local/bin/npx

# after: readOnly: true
write() { octeliumctl why --as ai-agent tools --tool files_write_file --annotations '{}' -d "$1"; }
[[ $(write '{"path": "drafts/plan.md"}') == ALLOWED* ]]
[[ $(write '{"path": "plan.md"}') != ALLOWED* ]]
[[ $(write '{}') != ALLOWED* ]]
