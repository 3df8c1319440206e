// Package openapi generates docs/reference/openapi.yaml from a table of routes and the Go types of
// their bodies. It has only tests, which keeps the OpenAPI library out of the server. To add a
// route, add it to routes_test.go and run make docs.
//
// The tests of core/meta validate each of their responses against the generated file.
package openapi
