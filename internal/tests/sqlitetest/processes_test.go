package sqlitetest_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// Some tests need other processes. These run the binary of the test, with these variables.
const (
	roleVariable    = "RHEO_SQLITETEST_ROLE"
	fileVariable    = "RHEO_SQLITETEST_FILE"
	settingVariable = "RHEO_SQLITETEST_SETTING"
	nameVariable    = "RHEO_SQLITETEST_NAME"
)

// roles has what another process can do.
var roles = map[string]func(context.Context, *process) error{
	"contender":    runContender,
	"inbox victim": runInboxVictim,
}

// process is another process that plays a role.
type process struct {
	*reader
	name string
	mu   sync.Mutex
	out  *bufio.Writer
}

// playRole returns the exit code.
func playRole(role string) int {
	if err := tryRole(context.Background(), role); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func tryRole(ctx context.Context, role string) error {
	s, _ := findSetting(os.Getenv(settingVariable))
	db, err := s.openPool(os.Getenv(fileVariable))
	if err != nil {
		return err
	}
	defer db.Close()
	store := sqlitestore.New(db, &sqlitestore.Options{AllowDataLoss: s.journal != "WAL"})
	defer store.Close()
	const longest = 2 * time.Minute
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	return roles[role](ctx, &process{reader: newReader(store), name: os.Getenv(nameVariable), out: bufio.NewWriter(os.Stdout)})
}

// print writes lines that the test gets even if this process is killed right after.
func (p *process) print(lines ...string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, line := range lines {
		fmt.Fprintln(p.out, line)
	}
	return p.out.Flush()
}

// newProcess prepares another process.
func newProcess(t *testing.T, s setting, role, path, name string) *exec.Cmd {
	t.Helper()
	executable, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), executable)
	cmd.Env = append(os.Environ(), roleVariable+"="+role, fileVariable+"="+path, settingVariable+"="+s.name, nameVariable+"="+name)
	cmd.Stderr = os.Stderr
	return cmd
}

// newShared returns a reader of a new database, and the path of the database for other processes.
func newShared(t *testing.T, s setting) (r *reader, path string) {
	t.Helper()
	path = newPath(t)
	return createReader(t, s.open(t, path), rheo.GroupConfig{MaxAttempts: 1000}), path
}
