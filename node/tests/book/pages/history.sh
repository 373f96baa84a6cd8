start_cluster
service orders
resource Service orders "{mode: HTTP, isPublic: true, config: {upstream: {url: 'http://localhost:9000'}}}"

# IDs are random, so those of the page stand for the real ones.
read -r updated created <<<"$(octeliumctl history | awk 'NR > 1 { printf "%s ", $1 }')"
octeliumctl() {
    command octeliumctl "${@/3f9a1c2e/$updated}" | sed "s/$updated/3f9a1c2e/; s/$created/9b0c77d1/"
}
