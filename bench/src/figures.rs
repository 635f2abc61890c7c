//! Named values with their units, printed as a table or as JSON.

use serde::Serialize;

use crate::table::Table;

/// The results of one run on this machine.
#[derive(Serialize)]
pub struct Figures {
    cores: usize,
    rows: Vec<Figure>,
}

#[derive(Serialize)]
pub struct Figure {
    name: String,
    pub value: f64,
    unit: &'static str,
}

impl Figure {
    pub fn new(name: impl Into<String>, value: f64, unit: &'static str) -> Self {
        Self { name: name.into(), value, unit }
    }
}

impl Figures {
    pub fn from_rows(rows: Vec<Figure>) -> anyhow::Result<Self> {
        Ok(Self { cores: std::thread::available_parallelism()?.get(), rows })
    }

    /// Adds a figure of a long run, and shows it at once on standard error.
    pub fn add_and_print(&mut self, name: impl Into<String>, value: f64, unit: &'static str) {
        let figure = Figure::new(name, value, unit);
        eprintln!("{}: {value:.2} {unit}", figure.name);
        self.rows.push(figure);
    }

    pub fn print(&self, json: bool) -> anyhow::Result<()> {
        if json {
            println!("{}", serde_json::to_string_pretty(self)?);
            return Ok(());
        }
        let mut table = Table::new(&[&format!("{} cores", self.cores), "measured", "unit"]);
        for row in &self.rows {
            table.row(vec![row.name.clone(), format!("{:.2}", row.value), row.unit.to_string()]);
        }
        print!("{}", table.render());
        Ok(())
    }
}
