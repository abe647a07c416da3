package scaffold

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
)

// A fleet whose CA is lost or has expired is recovered under a new one: rhumb init starts from the files of one joined machine,
// and each machine joins again. The old CA is then no longer trusted.

// RecoverFrom makes c create a fleet with the description and API keys of the joined machine in dir. Its other fields
// then change that description.
func (c *Change) RecoverFrom(dir string) error {
	member := &keyStore{dir: dir}
	if !member.has("pepper") {
		return fmt.Errorf("%s has no API keys; run this on a machine that is a region", dir)
	}
	c.Keys = map[string][]byte{}
	for _, name := range []string{"pepper", apiKeysFile} {
		data, err := member.read(name)
		if err != nil {
			return err
		}
		c.Keys[name] = data
	}
	joined, err := readJoinState(dir)
	if err != nil {
		return err
	}
	spec := joined.Fleet
	if spec == nil {
		if len(c.Regions) == 0 || len(c.Directors) == 0 {
			return errors.New("this machine joined with a release that kept no description of the fleet; " +
				"give --region and --director for each machine that remains, as deploy/upgrading/0.6.0.md shows")
		}
		if spec, err = specOfConfigs(dir); err != nil {
			return err
		}
	}
	spec.Advertise = "" // that of the lost machine
	c.recovered = spec
	return nil
}

// specOfConfigs returns what a machine's configuration says about the whole fleet.
func specOfConfigs(dir string) (*Spec, error) {
	cfg, err := config.Load(filepath.Join(dir, "agent.yaml"), config.Source{SkipFiles: true})
	if err != nil {
		return nil, err
	}
	s := newSpec()
	s.Deploy = DeployJoin
	s.Zone = hostName(cfg.Zone.Name)
	if a := cfg.Agent; a != nil {
		s.ACME = a.ACME.Directory
		s.ACMEEmail = a.ACME.Email
		s.Usage = a.Usage.File != ""
	}
	if cfg, err := config.Load(filepath.Join(dir, "director.yaml"), config.Source{SkipFiles: true}); err == nil {
		s.Zone = hostName(cfg.Zone.Name)
		s.Serial = cfg.Zone.Serial
	}
	return &s, nil
}

// checkRecovery returns an error unless the machine keeps all its keys and changes in the fleet that has answered.
func (j Join) checkRecovery(w *welcome) error {
	if w.Seed == nil {
		return errors.New("the inviter sent no keys and routes; upgrade rhumb there")
	}
	own, err := readFile(filepath.Join(j.Dir, "pepper"))
	switch {
	case errors.Is(err, fs.ErrNotExist), w.Pepper == "": // the machine is no region
	case err != nil:
		return err
	case !bytes.Equal(bytes.TrimSpace(own), bytes.TrimSpace([]byte(w.Pepper))):
		return errors.New("nothing was changed, because this machine's API keys would not work in the inviting fleet; create that one with rhumb init --recover")
	}
	return j.Recover(w.Seed)
}
