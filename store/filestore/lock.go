package filestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// Two processes writing to the same files would corrupt them, so a store locks the file LOCK. It also writes its
// process ID and host name there, which lets a second process say in its error who is using the directory.

const lockFile = "LOCK"

// errInUse means that another process, or another Store in this process, holds the lock.
var errInUse = errors.New("in use")

// dirLock gives one Store exclusive use of a directory. The operating system releases the lock if the process dies.
type dirLock struct{ file *os.File }

func lockDirectory(ctx context.Context, dir string, timeout time.Duration) (*dirLock, error) {
	path := filepath.Join(dir, lockFile)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("%w: cannot open the store: %w", rheo.ErrUnavailable, err)
	}
	if err := waitForLock(ctx, f, timeout); err != nil {
		owner, own := readOwner(f)
		_ = f.Close()
		switch {
		case !errors.Is(err, errInUse):
			return nil, fmt.Errorf("%w: cannot lock %s: %w", rheo.ErrUnavailable, path, err)
		case own:
			return nil, fmt.Errorf("%w: the directory %s is %w by this process (%s); create one Store for it and share that",
				rheo.ErrUnavailable, dir, errInUse, owner)
		}
		return nil, fmt.Errorf("%w: the directory %s is %w by %s; stop that process, or use another directory",
			rheo.ErrUnavailable, dir, errInUse, owner)
	}
	l := &dirLock{file: f}
	if err := l.writeOwner(""); err != nil {
		_ = l.release()
		return nil, ioError("write to", path, err)
	}
	return l, nil
}

func waitForLock(ctx context.Context, f *os.File, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	for {
		err := tryLock(f)
		if !errors.Is(err, errInUse) || time.Until(deadline) <= 0 || ctx.Err() != nil {
			return err
		}
		waitToRetry(ctx)
	}
}

func waitToRetry(ctx context.Context) {
	select {
	case <-time.After(20 * time.Millisecond):
	case <-ctx.Done():
	}
}

func (l *dirLock) writeOwner(note string) error {
	host, err := os.Hostname()
	if err != nil {
		host = "an unknown host"
	}
	text := fmt.Sprintf("process %d on %s, since %s%s\n", os.Getpid(), host, time.Now().UTC().Format(time.RFC3339), note)
	if err := l.file.Truncate(0); err != nil {
		return err
	}
	_, err = l.file.WriteAt([]byte(text), 0)
	return err
}

func readOwner(f *os.File) (owner string, own bool) {
	const limit = 1024
	text, err := io.ReadAll(io.NewSectionReader(f, 0, limit))
	owner = strings.TrimSpace(string(text))
	if err != nil || owner == "" {
		return "another process", false
	}
	return owner, strings.HasPrefix(owner, fmt.Sprintf("process %d on ", os.Getpid()))
}

// release unlocks the file explicitly, since closing it is not enough while a newly forked child process shares the
// descriptor. The file is not deleted, because another process may already have opened it to wait for the lock.
func (l *dirLock) release() error {
	err := l.file.Truncate(0)
	unlock(l.file)
	if err = errors.Join(err, l.file.Close()); err != nil {
		return ioError("unlock", l.file.Name(), err)
	}
	return nil
}
