package browsertest

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// startPlayground builds and starts the command, and returns its URL. At the end of the test, it must stop and remove its store.
func startPlayground(t *testing.T) string {
	t.Helper()
	program, temporary := filepath.Join(t.TempDir(), "playground"), t.TempDir()
	build := exec.Command("go", "build", "-ldflags=-s", "-buildvcs=false", "-o", program, "./cmd/rheo/playground")
	build.Dir, build.Stderr = "../../..", os.Stderr
	if os.Getenv("GOWORK") == "off" { // otherwise keep the workspace, whose dependencies are already compiled
		build.Env = append(build.Environ(), "GOWORK=")
	}
	must(t, build.Run())
	cmd := exec.Command(program, "--listen", "127.0.0.1:0")
	cmd.Env, cmd.Stderr = append(os.Environ(), "TMPDIR="+temporary), os.Stderr
	output, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		must(t, cmd.Process.Signal(os.Interrupt))
		must(t, cmd.Wait())
		must(t, os.Remove(temporary)) // fails unless it is empty
	})
	line, err := bufio.NewReader(output).ReadString('\n')
	must(t, err)
	return strings.Fields(line)[1]
}

// TestPlayground crashes a consumer. The tests of package playground have the other stories.
func TestPlayground(t *testing.T) {
	t.Parallel()
	b := newTab(t, startPlayground(t), lightDesktop)
	b.setMotion("no-preference")
	b.open("")
	b.waitFor(`document.querySelector(".ring")`)
	b.setMotion("reduce")
	b.open("")
	b.freezePlayground(`s.log.flat().some(e => e.lostBy)`)
	b.click("… a consumer crashes?")
	b.waitFor(`document.querySelector("#wires .lost")`)
	b.checkPage("playground")
	b.open("")
	b.see("has taken over")
	b.waitFor(`document.querySelector("#forgotten").innerText == "0"`)
	if *screenshots != "" {
		saveReadmePictures(b)
		b.open("")
		b.click("… an event is broken?")
		b.see("Fix the bug and redrive")
		b.saveScreenshot("playground-dead-letter")
	}
	b.click("Dashboard")
	b.see("Progress by partition")
}

// freezePlayground makes the page keep the first snapshot s that meets the condition, so that a slow machine does not miss it.
func (b *tab) freezePlayground(condition string) {
	evaluate[bool](b, `snapshots.addEventListener("message", m => { const s = JSON.parse(m.data); if (`+condition+`) snapshots.close() }); true`)
}

// saveReadmePictures shows a crash soon after an outage.
func saveReadmePictures(b *tab) {
	b.click("Start")
	b.click("… the SMS service is down?")
	b.waitFor(`+document.querySelector("#waiting").innerText > 16`)
	b.freezePlayground(`s.story.includes("crashed") && s.cards.every(c => c.progress > .2) && s.log.flat().filter(e => e.holder).length == 3`)
	b.click("… the SMS service comes back?")
	b.click("… a consumer crashes?")
	b.waitFor(`snapshots.readyState == EventSource.CLOSED`)
	for _, scheme := range []string{"dark", "light"} {
		b.setScreen(screen{lightDesktop.width, scheme})
		b.saveScreenshot("readme")
	}
}
