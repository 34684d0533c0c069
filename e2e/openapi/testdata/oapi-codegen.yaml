package: api
generate:
  models: true
  client: true
output-options:
  # Without it, a patch sends null for each field that is not set, and so removes it.
  nullable-type: true
