package openapi

import _ "github.com/danielgtaylor/huma/v2/adapters/humagin"
