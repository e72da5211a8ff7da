// Package testhook gives tests and their harnesses access to the internals of package rheo.
package testhook

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// SimulateProcess makes a client behave as if it were in a separate process.
func SimulateProcess(c *rheo.Client) { rheohook.Funcs.SimulateProcess(c) }
