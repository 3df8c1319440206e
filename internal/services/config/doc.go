// Package config loads and validates the configuration of a process. Each role has a struct
// (Server, Client) whose fields are the keys.
//
// A value comes from the first of these that sets it: a flag, the environment, the YAML file, the
// default. Load returns the source of each key (Origins), so that errors and `pegasus config print`
// can name the line or variable. The caller owns the structs, which are not safe for concurrent
// use.
//
// (config.F1) Each key is one exported field. Its documentation, environment variable, flag, range
// and validation all come from its tags, so they cannot disagree.
//
// (config.F2) An unknown key in the file, or a misspelled one in the environment, is an error, which
// suggests the nearest key.
//
// (config.F3) A number without a unit is never accepted as a duration.
//
// (config.F4) Validate reports every problem, each prefixed with its key.
//
// (config.F5) The package does not know how values are used. The command converts them to the
// options of other packages.
package config
