model_list:
- model_name: fast
  litellm_params:
    model: openai/small
    api_base: http://UPSTREAM/v1
    api_key: os.environ/OPENAI_API_KEY
    input_cost_per_token: 0.000001
    output_cost_per_token: 0.000002
- model_name: translated
  litellm_params:
    model: anthropic/small
    api_base: http://UPSTREAM
    api_key: os.environ/ANTHROPIC_API_KEY
    input_cost_per_token: 0.000001
    output_cost_per_token: 0.000002
general_settings:
  custom_auth: litellm_keys.authenticate
  custom_auth_run_common_checks: true
