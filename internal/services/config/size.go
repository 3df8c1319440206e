package config

import "github.com/pegasuskv/pegasus/core/bytesize"

// Size is a number of bytes.
type Size = bytesize.Size
