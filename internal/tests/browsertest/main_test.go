package browsertest

import (
	"cmp"
	"context"
	"flag"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

var screenshots = flag.String("screenshots", "", "check every page on all screens, and save its pictures in this `directory`")

// All tests share one browser.
var (
	chromium   = cmp.Or(os.Getenv("RHEO_TEST_CHROMIUM"), "chromium-headless-shell")
	browser    context.Context
	launchOnce = sync.OnceValue(func() error { return chromedp.Do(browser) })
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(browserTests{testservers.Main(m)}) }

// browserTests ends the browser before goleak looks for goroutines.
type browserTests struct{ testservers.Tests }

func (b browserTests) Run() int {
	allocator, release := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(chromium), chromedp.DisableGPU, chromedp.WSURLReadTimeout(patience), chromedp.Flag("disable-component-update", true),
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP evil.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	defer release()
	var stop context.CancelFunc
	browser, stop = chromedp.NewContext(allocator) //nolint:fatcontext // it is set once, for all tests
	defer stop()
	code := b.Tests.Run()
	if chromedp.FromContext(browser).Browser != nil {
		_ = chromedp.Cancel(browser) // asks it to end: a signal would only reach the script that has started it
	}
	return code
}

// startBrowser starts the browser unless it runs, and returns the source of axe-core.
func startBrowser(t *testing.T) (axe string) {
	t.Helper()
	source, err := os.ReadFile("node_modules/axe-core/axe.min.js")
	if err == nil {
		_, err = exec.LookPath(chromium)
	}
	if err != nil && os.Getenv("RHEO_TEST_REQUIRE") == "" {
		t.Skipf("%v; make browser installs Chromium and axe-core", err)
	}
	must(t, err)
	must(t, launchOnce())
	return string(source)
}

// patience is how long tests wait for something that always happens. Only a test that fails needs it.
const patience = 3 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
