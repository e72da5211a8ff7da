//go:build unix && !linux

package cli

import "syscall"

// killWithParent does nothing, because it relies on Linux's Pdeathsig.
func killWithParent(*syscall.SysProcAttr) {}
