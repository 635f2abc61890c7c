//! Translates changed settings of `mc admin config` as the next start will, without starting anything.

use std::collections::BTreeMap;

use anyhow::Result;
use onggi_config::Config;

use crate::operator::ConfigCheck;
use crate::operator::subsystems::{self, Targets};
use crate::setup::{NamedBroker, Webhook};
use crate::start::environment::Environment;
use crate::start::{Settings, external, ldap};

/// The state of this start before the stored settings were added.
pub struct Trial {
    pub(super) environment: Environment,
    pub(super) settings: Settings,
    pub(super) variables: Vec<(String, String)>,
    /// The disks of this machine, or of the largest host of a list.
    pub(super) disks: usize,
    /// The number of hosts in the list, if there is one.
    pub(super) hosts: Option<usize>,
}

#[derive(Default)]
pub struct Outcome {
    pub webhooks: Vec<Webhook>,
    pub brokers: Vec<NamedBroker>,
    pub warnings: Vec<String>,
    /// The default CORS origins, which take effect at once.
    pub cors_origins: Vec<String>,
    /// The other settings and their values, to tell whether a change needs a restart.
    pub settings: Vec<(String, String)>,
}

impl Trial {
    /// Returns MinIO's variables of this process, which take precedence over stored settings.
    pub fn variables(&self) -> &BTreeMap<String, String> {
        self.environment.variables()
    }

    /// Returns those variables together with the ones that the targets in `own` add.
    pub fn variables_with(&self, own: &Targets) -> BTreeMap<String, String> {
        let mut environment = self.environment.clone();
        environment.add_defaults(subsystems::own_variables(own));
        environment.variables().clone()
    }

    pub fn run(&self, inherited: &Targets, own: &Targets, check: Option<ConfigCheck>) -> Result<Outcome> {
        let mut environment = self.environment.clone();
        let mut settings = self.settings.clone();
        let mut warnings = Vec::new();
        environment.add_defaults(subsystems::own_variables(own));
        environment.add_defaults(subsystems::inherited_config(inherited, own).variables);
        match self.hosts {
            None => {}
            Some(2) => environment.mirror_parity()?,
            Some(hosts) => {
                environment.hosts_may_fail(hosts, self.disks, &mut settings)?;
            }
        }
        let mut setup = environment.translate(if self.hosts.is_some() { 0 } else { self.disks }, &mut settings)?;
        external::openid(&mut environment, &mut settings, &mut warnings)?;
        ldap::translate(&mut environment, &mut settings, &mut warnings, &mut setup)?;
        external::web_origin(&mut environment, &mut settings, &mut warnings);
        external::audit(&mut environment, &mut settings, &mut warnings)?;
        warnings.extend(environment.into_warnings()?);
        let inputs = settings.into_inputs(self.variables.clone());
        let config = Config::load(&inputs)?;
        if let Some(check) = check {
            check(&config)?;
        }
        let settings = inputs.flags.into_iter().map(|(_, path, value)| (path, value));
        let settings = settings.filter(|(path, _)| path != "s3.cors_origins").collect();
        Ok(Outcome {
            webhooks: setup.webhooks,
            brokers: setup.brokers,
            warnings,
            cors_origins: config.s3.cors_origins.clone(),
            settings,
        })
    }
}
