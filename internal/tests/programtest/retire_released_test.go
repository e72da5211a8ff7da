//go:build at_4bdfb174 || at_daf73c01 || at_e1662815 || at_4f3a7ce7

package programtest_test

import "github.com/rheo-go/rheo"

// retire returns nothing, because these releases lack Ignore, and their programs just remove a handler.
func retire(...string) []rheo.TypeHandler { return nil }
