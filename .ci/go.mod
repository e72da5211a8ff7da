// This file keeps the scripts out of the download of the core module. There is no Go package here.
module github.com/rheo-go/rheo/ci

go 1.25.0
