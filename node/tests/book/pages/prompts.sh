start_cluster
resource Service ai '{mode: LLM, config: {llm: {providers: [{type: OPENAI, url: "http://127.0.0.1:8000"}], models: [{name: "gpt-*", targets: [{config: openai}]}]}}}'
