package archtest

import (
	"archive/zip"
	"bytes"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// maxDownload is the most that go get may download for the core module, in bytes.
const maxDownload = 2_400_000

// TestDownloadSize packs the core module as a module proxy does: all committed files outside the other modules.
func TestDownloadSize(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	root := repositoryRoot(t)
	var otherModules []string
	for _, file := range listCommitted(t, root) {
		if dir, isModule := strings.CutSuffix(file, "/go.mod"); isModule {
			otherModules = append(otherModules, dir)
		}
	}
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	for _, file := range listCommitted(t, root) {
		if inOne(file, otherModules) {
			continue
		}
		content, err := os.ReadFile(filepath.Join(root, file))
		if os.IsNotExist(err) {
			continue // deleted, and not committed yet
		}
		if err != nil {
			t.Fatal(err)
		}
		entry, err := archive.Create(path.Join(corePath+"@v0.1.0", file))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := entry.Write(content); err != nil {
			t.Fatal(err)
		}
	}
	if err := archive.Close(); err != nil {
		t.Fatal(err)
	}
	t.Logf("the core module has %d bytes", packed.Len())
	if packed.Len() > maxDownload {
		t.Errorf("the core module has more than %d bytes; move what users don't need into another module", maxDownload)
	}
}
