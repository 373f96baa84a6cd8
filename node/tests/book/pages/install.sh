# packaging/check runs the page's other blocks.
start_quickstart
octeliumctl create secret orders-token --value 'a token'
resource Service orders "{mode: HTTP, isPublic: true, config: {upstream: {url: 'http://localhost:9000'}, http: {auth: {bearer: {fromSecret: orders-token}}}}}"

# before: unset OCTELIUM_HOME
rm manifests/config.yaml
python3 - manifests/*.yaml <<'END'
import pathlib, re, sys
for path in map(pathlib.Path, sys.argv[1:]):
    manifests = path.read_text().split("---\n")
    path.write_text("---\n".join(text for text in manifests if not re.search(r"^  name: (demo|welcome|build-bot)", text, re.MULTILINE)))
END
stop quickstart
unset OCTELIUM_HOME
start_cluster
