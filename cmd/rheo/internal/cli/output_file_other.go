//go:build !unix

package cli

import (
	"io/fs"
	"os"
)

// adoptOwner does nothing, because on these systems files inherit their directory's permissions.
func adoptOwner(*os.File, fs.FileInfo) bool { return true }
