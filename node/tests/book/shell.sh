# The reader's shell. For each line `SCRIPT OUTPUT` of its input, it runs the script and prints a status.
source /repository/node/tests/book/library.sh
cd ~/work
exec {requests}<&0 {statuses}>&1 </dev/null >&2
shopt -s expand_aliases

# This catches what `set -e` does, and also a failure inside `$(…)`. Unlike `set -e`, it keeps the shell alive.
set -o errtrace -o pipefail
trap 'book_status=$?; echo $book_status >/book/status; [ ${#BASH_SOURCE[@]} -eq 1 ] || return $book_status' ERR

while read -r -u "$requests" book_script book_output; do
    echo 0 >/book/status
    source "$book_script" >>"$book_output" 2>&1
    echo "$(</book/status)" >&"$statuses"
done
