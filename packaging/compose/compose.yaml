# One node of the gateway. The manual's page "Run it with Compose" (docs/src/compose.md) has the steps.
name: octelium

services:
  gateway:
    image: ${OCTELIUM_IMAGE:-localhost/octelium:latest}
    restart: always
    environment:
      OCTELIUM_NODE_DOMAIN: ${OCTELIUM_NODE_DOMAIN:?set your domain in the file .env. It can't be changed later}
      OCTELIUM_NODE_EDITION: "2"
    ports:
      - "443:443"
      # Only tunnels use UDP.
      - "443:443/udp"
    volumes:
      - data:/var/lib/octelium

    # A stopping node waits up to 15 minutes for calls to models.
    stop_grace_period: 16m
    # This passes while the node responds, even if it isn't ready.
    healthcheck:
      test: [CMD, octelium-node, status]
      interval: 10s
      timeout: 5s
      start_period: 1m
    # The log has a line for each request, and Docker would keep them all.
    logging:
      driver: json-file
      options: {max-size: 50m, max-file: "4"}

    # The image's user isn't root. The sysctl lets it listen on port 443 without a capability.
    read_only: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    sysctls:
      net.ipv4.ip_unprivileged_port_start: 443

volumes:
  data:
