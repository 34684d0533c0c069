package: api
generate:
  models: true
  client: true
output-options:
  # Without it, a patch cannot send null to remove a field.
  nullable-type: true
