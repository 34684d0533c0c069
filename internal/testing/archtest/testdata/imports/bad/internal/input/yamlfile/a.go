package yamlfile

import _ "go.yaml.in/yaml/v3"
