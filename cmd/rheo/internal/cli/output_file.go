package cli

// Output files behave as they would with "> FILE" in a shell: an existing file keeps its mode and owner, a link stays a
// link, and a pipe receives the data. Unlike in a shell, a new file is private, because it has payloads. A regular file
// is only replaced once the new content is complete, so that a failed export doesn't destroy the previous one.

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// isStdout reports whether name refers to stdout, like "-" or /dev/stdout.
func (a *app) isStdout(name string) bool {
	if name == "-" {
		return true
	}
	stdout, ok := findFile(a.stdout)
	if !ok {
		return false
	}
	stdoutInfo, stdoutErr := stdout.Stat()
	info, err := os.Stat(name)
	return stdoutErr == nil && err == nil && os.SameFile(stdoutInfo, info)
}

func writeOutputFile(ctx context.Context, name string, write func(io.Writer) error) error {
	old, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return writeRegularFile(name, nil, write)
	case err != nil:
		return err
	case old.IsDir():
		return fmt.Errorf("%s is a directory; name a file in it", name)
	case old.Mode().IsRegular():
		return writeRegularFile(name, old, write)
	}
	file, err := openPipe(ctx, name)
	if err != nil {
		return err
	}
	return errors.Join(write(file), file.Close())
}

// openPipe opens a named pipe or a device. Opening a pipe blocks until it has a reader, so we do it in a goroutine,
// which leaks until the process exits if ctx is cancelled first.
func openPipe(ctx context.Context, name string) (*os.File, error) {
	var file *os.File
	opened := make(chan error, 1)
	go func() {
		var err error
		file, err = os.OpenFile(name, os.O_WRONLY, 0)
		opened <- err
	}()
	select {
	case err := <-opened:
		return file, err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// writeRegularFile writes a temporary file next to the target, and then renames it. old is nil if the target doesn't
// exist yet.
func writeRegularFile(name string, old fs.FileInfo, write func(io.Writer) error) error {
	target := followLinks(name)
	temporary, err := os.OpenFile(target+".part-"+rand.Text()[:8], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = write(temporary)
	canRename := old == nil || adoptOwner(temporary, old) && temporary.Chmod(old.Mode().Perm()) == nil
	if err := errors.Join(err, temporary.Sync(), temporary.Close()); err != nil {
		return errors.Join(err, os.Remove(temporary.Name()))
	}
	if canRename && os.Rename(temporary.Name(), target) == nil {
		return nil
	}
	// We can't replace the old file if it has hard links, belongs to someone else or is mounted into a container, so
	// overwrite it in place.
	if err := copyFile(temporary.Name(), name); err != nil {
		return fmt.Errorf("%w; the complete output is in %s", err, temporary.Name())
	}
	return os.Remove(temporary.Name())
}

// followLinks resolves a chain of symbolic links. Unlike [filepath.EvalSymlinks], it works if the target doesn't exist.
func followLinks(name string) string {
	const mostLinks = 255
	for range mostLinks {
		next, err := os.Readlink(name)
		if err != nil {
			break
		}
		if !filepath.IsAbs(next) {
			dir, _ := filepath.Split(name)
			next = dir + next // filepath.Join would collapse "..", which is wrong after a symlinked directory
		}
		name = next
	}
	return name
}

func copyFile(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	target, err := os.Create(to)
	if err != nil {
		return errors.Join(err, source.Close())
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Sync(), target.Close(), source.Close())
}
