module github.com/rheo-go/rheo/internal/tests/archtest

go 1.25.0

require (
	github.com/rheo-go/rheo v0.0.0-20270109153736-89a4651348c5
	go.uber.org/goleak v1.3.0
)

replace github.com/rheo-go/rheo => ../../..
