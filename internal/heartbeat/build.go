package heartbeat

import (
	"runtime/debug"
	"sync"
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
