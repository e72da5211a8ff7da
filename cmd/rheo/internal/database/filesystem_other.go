//go:build !linux

package database

func checkFileSystem(found *Findings, dir string) error {
	found.Addf(Skipped, "Rheo recognizes file systems only on Linux.").Advise("Check yourself that "+dir+" is on a local disk.", "")
	return nil
}
