- name: envoy.filters.http.ext_proc
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.filters.http.ext_proc.v3.ExternalProcessor
    grpc_service: {envoy_grpc: {cluster_name: processor}, timeout: 5s}
    processing_mode: {request_header_mode: SEND, response_header_mode: SKIP}
    message_timeout: 5s
