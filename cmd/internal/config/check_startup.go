package config

import "time"

// startup builds each daemon's options and validates them with the code that the daemon runs when it
// starts. The other checks exist to give a line and a remedy; this one catches whatever they miss.
func (c *checker) startup() {
	for _, role := range c.cfg.Roles() {
		if role != c.certified && !c.cfg.loaded.standalone {
			// Only a file with both sections gets here: its certificate can have just one role.
			c.warn(role, "cannot start with the certificate in fleet.cert_file, which is for the other daemon",
				"start it with --set fleet.cert_file=FILE --set fleet.key_file=FILE, or give it a file of its own")
			continue
		}
		if err := c.checkOptions(role); err != nil {
			c.failWith(role, err, "correct the setting that this message names")
		}
	}
}

func (c *checker) checkOptions(role string) error {
	if role == "agent" {
		o, err := c.cfg.AgentOptions(c.now)
		if err != nil {
			return err
		}
		o.Now = func() time.Time { return c.now }
		return o.Check()
	}
	o, err := c.cfg.DirectorOptions(c.now)
	if err != nil {
		return err
	}
	o.Now = func() time.Time { return c.now }
	return o.Check()
}
