// Package env parses table environment variables, the settings of a table that nodes act on. The
// control plane calls Check before it stores one, and nodes call Parse.
//
// This package is not meant for applications, which use package core/client.
//
// (env.E1) Check and Parse read a value by the same rule, so nodes understand every accepted value.
//
// (env.E2) Parse never fails as a whole. It reports an unreadable setting and treats it as absent,
// because a node that is older than the value must keep serving.
package env
