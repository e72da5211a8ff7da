module github.com/rheo-go/rheo/rheosuture

go 1.25.0

require (
	github.com/rheo-go/rheo v0.0.0-20270109231001-a903e886f5c0
	github.com/thejerf/suture/v4 v4.0.6
	go.uber.org/goleak v1.3.0
)

replace github.com/rheo-go/rheo => ..
