// Package openapi renders the OpenAPI document from the table of routes.
package openapi
