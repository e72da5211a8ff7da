//go:build !at_4bdfb174 && !at_daf73c01 && !at_e1662815 && !at_4f3a7ce7

package programtest_test

import "github.com/rheo-go/rheo"

// retire returns what a program puts in place of the handlers that it removes.
func retire(types ...string) []rheo.TypeHandler { return []rheo.TypeHandler{rheo.Ignore(types...)} }
