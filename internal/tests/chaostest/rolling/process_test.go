package rolling

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rheo-go/rheo"
)

const root = "../../../.."

// buildLastRelease compiles the shop with the code of the last release, and returns the program's path.
func buildLastRelease(t *testing.T) string {
	t.Helper()
	commit, err := os.ReadFile(filepath.Join(root, "internal", "tools", "released-api", "commit.txt"))
	noError(t, err)
	run := func(dir, program string, args ...string) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", cmd, err, out)
		}
	}
	release := t.TempDir()
	archive := filepath.Join(release, "release.tar")
	run(root, "git", "archive", "--output", archive, strings.TrimSpace(string(commit)))
	run(release, "tar", "-xf", archive)

	dir := filepath.Join(release, "internal", "tests", "chaostest", "rolling")
	noError(t, os.RemoveAll(dir))
	noError(t, os.CopyFS(dir, os.DirFS(".")))
	program := filepath.Join(release, "shop")
	run(dir, "go", "test", "-c", "-vet=off", "-tags", "released", "-o", program,
		"shop_test.go", "shop_sql_test.go", "shop_mongo_test.go", "settings_released_test.go")
	return program
}

// process is a shop that the test has started.
type process struct {
	name  string
	cmd   *exec.Cmd
	input io.WriteCloser
	ended chan struct{}
	// Read these only when the process has ended.
	log bytes.Buffer
	err error

	mu      sync.Mutex
	last    status
	reports int
}

func startProcess(t *testing.T, name, program string, at place) *process {
	t.Helper()
	p := &process{name: name, cmd: exec.Command(program), ended: make(chan struct{})}
	p.cmd.Env = append(os.Environ(), placeVariable+"="+string(rheo.JSON(at)))
	p.cmd.Stderr = &p.log
	var err error
	p.input, err = p.cmd.StdinPipe()
	noError(t, err)
	output, err := p.cmd.StdoutPipe()
	noError(t, err)
	noError(t, p.cmd.Start())
	go func() {
		defer close(p.ended)
		p.readReports(output)
		p.err = p.cmd.Wait()
	}()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() || *showLogs {
			t.Logf("the log of %s:\n%s", name, withoutPlannedFailures(p.log.String()))
		}
	})
	return p
}

func withoutPlannedFailures(log string) string {
	var rest strings.Builder
	for line := range strings.Lines(log) {
		if !strings.Contains(line, errUnpaid.Error()) {
			rest.WriteString(line)
		}
	}
	return rest.String()
}

func (p *process) readReports(output io.Reader) {
	decoder := json.NewDecoder(output)
	for {
		var now status
		if decoder.Decode(&now) != nil {
			return
		}
		p.mu.Lock()
		p.last = now
		p.reports++
		p.mu.Unlock()
	}
}

// status returns the last report, and how many there have been.
func (p *process) status() (last status, reports int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last, p.reports
}

func (p *process) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

func (p *process) stopOrders(t *testing.T) {
	t.Helper()
	_, err := io.WriteString(p.input, "\n")
	noError(t, err)
}

// stop lets the process finish its work, and waits for its end.
func (p *process) stop(t *testing.T) {
	t.Helper()
	noError(t, p.input.Close())
	<-p.ended
	if p.err != nil {
		t.Fatalf("%s has not stopped cleanly: %v", p.name, p.err)
	}
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	<-p.ended
}
