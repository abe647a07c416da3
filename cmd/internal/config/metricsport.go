package config

// metricsPort checks that admin.metrics_listen has a token and TLS.
func (c *checker) metricsPort(a *Admin) {
	const path = "admin.metrics_listen"
	if a.MetricsListen == "" {
		return
	}
	c.listener(path, a.MetricsListen)
	if c.cfg.Fleet.AnyCAFile() == "" { // rhumb restart could not hand the port over
		c.fail(path, "is only for the members of a fleet", "scrape admin.listen")
	}
	if a.ReadTokenFile == "" {
		c.fail(path, "has no token", "set admin.read_token_file")
	}
	if g := c.cfg.Agent; g != nil && g.TLS.CertFile == "" && g.ACME.Directory == "" {
		c.fail(path, "needs the gateway's certificate", "set agent.tls or agent.acme")
	}
	if d := c.cfg.Director; d != nil && d.Redirect.TLS.CertFile == "" && d.Redirect.ACME.Directory == "" {
		c.fail(path, "needs the redirector's certificate", "set director.redirect.tls or director.redirect.acme")
	}
}
