// Package sdk tests the Go SDK against a real node and against clienttest, which must agree. It also
// has the examples of observers, whose libraries the SDK does not depend on.
package sdk
