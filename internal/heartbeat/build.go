package heartbeat

import (
	"crypto/sha256"
	"io"
	"os"
	"runtime/debug"
	"sync"

	"github.com/rheo-go/rheo/store"
)

// ReadBuild returns the commit that this program was built from, or else the version of its main module. It returns ""
// if the build information has neither.
var ReadBuild = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	return describeBuild(info)
})

func describeBuild(info *debug.BuildInfo) string {
	const shortHash = 12
	var revision, suffix string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			revision = s.Value[:min(len(s.Value), shortHash)]
		case s.Key == "vcs.modified" && s.Value == "true":
			suffix = "+dirty"
		}
	}
	if revision == "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	return revision + suffix
}

// Program returns a digest that is equal for two processes only if they run the same executable with the same Build.
// Build alone proves nothing, because it is often empty. The result is "" if the executable cannot be read.
func (w *Writer) Program() string {
	if hashExecutable() == "" {
		return ""
	}
	return digestOf(store.GroupName{Stream: hashExecutable(), Group: w.Build})
}

var hashExecutable = sync.OnceValue(func() string {
	file, err := os.Open("/proc/self/exe") // still the running program if a deploy has replaced its file
	if err != nil {
		path, _ := os.Executable() // on an error, Open fails too
		file, err = os.Open(path)
	}
	if err != nil {
		return ""
	}
	defer func() { _ = file.Close() }() // we only read
	hash := sha256.New()
	if _, err := io.Copy(hash, file); err != nil {
		return ""
	}
	return string(hash.Sum(nil))
})
