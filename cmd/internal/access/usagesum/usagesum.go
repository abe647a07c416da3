// Package usagesum makes a usage report from files, and finds out what they lack.
package usagesum

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Report sums usage files and directories of them, or else saved totals. gateways are further stores with the
// corrections of prices, besides those that the totals know.
func Report(q usage.Query, paths []string, now func() time.Time, gateways ...changefile.File) (usage.Report, error) {
	var stores []string
	r := newReader(q)
	for _, path := range paths {
		path = filepath.Clean(path)
		if totals.IsStore(path) {
			stores = append(stores, path)
		} else if err := r.list(path); err != nil {
			return usage.Report{}, err
		}
	}
	if len(stores) == 0 {
		return r.sum(now, gateways)
	}
	if len(r.files) > 0 {
		return usage.Report{}, fmt.Errorf("%s has totals and %s has records; give only one kind", stores[0], r.files[0].path)
	}
	return sumStores(q, stores, now, gateways)
}

func sumStores(q usage.Query, paths []string, now func() time.Time, gateways []changefile.File) (usage.Report, error) {
	store, err := totals.Inspect(now, paths...)
	if err != nil {
		return usage.Report{}, err
	}
	terms, warnings := withGatewayTerms(store.Terms(), paths, gateways)
	store.SetTerms(terms)
	report, err := store.Report(q)
	report.Warnings = append(report.Warnings, warnings...)
	return report, err
}

// file is a file that may have records.
type file struct {
	path  string
	named bool // by the user, rather than found in a directory
}

// recordsName matches the names of usage files, also after logrotate or a compressor has added to them.
var recordsName = regexp.MustCompile(`\.jsonl([.-][0-9-]+)?(\.(gz|bz2|xz|zst|zip))?$`)

// list adds a file, or the usage files in a directory and below it.
func (r *reader) list(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		r.files = append(r.files, file{path, true})
		return nil
	}
	before := len(r.files)
	err = filepath.WalkDir(path+string(filepath.Separator), func(found string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.Name() == "lost+found":
			return fs.SkipDir
		case e.IsDir():
		case recordsName.MatchString(e.Name()):
			r.files = append(r.files, file{path: found})
		case filepath.Ext(found) == totals.LedgerSuffix: // its records may all be gone
			r.seriesAt(totals.Series(found[:len(found)-len(totals.LedgerSuffix)]))
		}
		return nil
	})
	if err == nil && len(r.files) == before {
		return errors.New(path + " has no *.jsonl or *.jsonl.gz files, and no totals of its own; name the usage files or their totals")
	}
	return err
}
