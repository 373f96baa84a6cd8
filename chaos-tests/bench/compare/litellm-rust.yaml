# The Rust gateway leaves a call to Python if its model has prices of its own, or if the master key isn't named here.
model_list:
- model_name: messages
  litellm_params:
    model: anthropic/claude-sonnet-5
    api_base: http://UPSTREAM
    api_key: os.environ/ANTHROPIC_API_KEY
general_settings:
  master_key: os.environ/LITELLM_MASTER_KEY
