package main

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

// readCertificate reads the first certificate of a PEM file without verifying it.
func readCertificate(file string) (*x509.Certificate, error) {
	text, err := userfile.ReadPEM(file)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("not a PEM certificate")
	}
	return x509.ParseCertificate(block.Bytes)
}

// warnOfOperatorExpiry prints a warning if the certificate that --as or the stored context selects is due for renewal.
// No daemon can do that, because none holds the certificate.
func warnOfOperatorExpiry(cmd *cobra.Command, now time.Time) {
	stored := home.StoredContext() // without a context, only the flag counts
	name := cmp.Or(os.Getenv("RHUMB_OPERATOR"), stored.Operator)
	if as := cmd.Flag("as"); as != nil {
		name = as.Value.String()
	}
	name = strings.TrimSuffix(name, ".pem")
	cert, err := readCertificate(name + ".pem")
	if err != nil || !fleet.RenewalDue(cert.NotBefore, cert.NotAfter, now) {
		return // a command that needs the certificate reports the error
	}
	verb := "expires"
	if now.After(cert.NotAfter) {
		verb = "expired"
	}
	keys := scaffold.KeysOf(name)
	remedy := fmt.Sprintf("run rhumb renew %s --dir %s", shell.Word(filepath.Base(name)), shell.Word(string(keys)))
	if home.IsAbsent(keys.FleetKey()) {
		remedy = fmt.Sprintf("run rhumb keygen operator %s where the fleet's key is, and bring the new files here", shell.Word(filepath.Base(name)))
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: the operator's certificate %s at %s, and changes and overrides need it; %s\n",
		verb, cert.NotAfter.UTC().Format(time.RFC3339), remedy)
}

func renewOperatorOrWarn(cmd *cobra.Command, keys string) {
	if err := renewOperator(cmd, keys, time.Now()); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the operator's certificate was not renewed: %v\n", err)
	}
}

// renewOperator renews the operator's certificate of rhumb init if a new one would last over twice as long, so that
// renewing the machines keeps it valid too. It skips one whose key is kept elsewhere.
func renewOperator(cmd *cobra.Command, keys string, now time.Time) error {
	const name = "operator"
	cert, err := readCertificate(filepath.Join(keys, name+".pem"))
	if err != nil || home.IsAbsent(filepath.Join(keys, name+".key")) {
		return nil //nolint:nilerr // the operator may have taken the files away
	}
	caFile := scaffold.Keys(keys).FleetCert()
	ca, caErr := readCertificate(caFile)
	life, err := scaffold.DirOf(caFile).CertLifetime()
	if err := errors.Join(caErr, err); err != nil {
		return err
	}
	if cert.NotAfter.Sub(now) > min(orUntilCAExpires(life), ca.NotAfter.Sub(now))/2 {
		return nil
	}
	all, err := (&renewFlags{dir: keys, life: life}).issue(cmd, []string{name}, now)
	if err != nil {
		return err
	}
	if err := all[0].save(); err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "renewed the operator's certificate %s until %s\n", all[0].Cert, all[0].Expires.Format(time.DateOnly))
	return nil
}
