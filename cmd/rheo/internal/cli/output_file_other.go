//go:build !unix

package cli

import (
	"io/fs"
	"os"
)

// adoptOwner has nothing to do where files inherit their permissions from their directory.
func adoptOwner(*os.File, fs.FileInfo) bool { return true }
