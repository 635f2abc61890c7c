//! The `section!` macro, which declares a section of the configuration: a struct of settings, each with its default,
//! parser and description in one place. `source` reads the values, and `setting` defines their text form.

/// One table of `onggi.toml`.
pub trait Section: Default {
    /// The table's name; empty for the keys above the first table.
    const NAME: &'static str;
    const ABOUT: &'static str;

    /// Parses and sets a value. Returns `None` if the section has no such key.
    fn set(&mut self, key: &str, text: &str) -> Option<Result<(), String>>;

    /// Returns all keys with their current values, in the order of declaration.
    fn settings(&self) -> Vec<Key>;

    /// Checks the values in combination. Returns one sentence for each problem, which names the key.
    fn problems(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A setting, as described on the reference page and in error messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    pub section: &'static str,
    pub name: &'static str,
    /// The current value, as written in the configuration.
    pub value: String,
    pub about: &'static str,
    /// The flag of `onggi server` that sets this key, if it has one besides `--set`.
    pub flag: Option<&'static str>,
}

impl Key {
    /// Returns the name used in messages and by `--set`, like `s3.listen`, or `data_dir` for a key above the first
    /// table.
    pub fn path(&self) -> String {
        match self.section {
            "" => self.name.to_string(),
            section => format!("{section}.{}", self.name),
        }
    }

    pub fn environment_variable(&self) -> String {
        format!("ONGGI_{}", self.path().replace('.', "_").to_uppercase())
    }
}

/// Declares a section. Each setting is written as `key: Type = default;`, with its description as a doc comment, and
/// with `, flag "--name"` before the semicolon if it has a flag.
macro_rules! section {
    (
        $(#[doc = $about:literal])*
        $name:ident in $section:literal {
            $( $(#[doc = $doc:literal])+ $key:ident: $type:ty = $default:expr $(, flag $flag:literal)?; )*
        }
        $(problems: $problems:expr)?
    ) => {
        $(#[doc = $about])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $( $(#[doc = $doc])+ pub $key: $type, )*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $( $key: $default, )* }
            }
        }

        impl $crate::section::Section for $name {
            const NAME: &'static str = $section;
            const ABOUT: &'static str = concat!($($about,)*);

            fn set(&mut self, key: &str, text: &str) -> Option<Result<(), String>> {
                match key {
                    $( stringify!($key) => Some(
                        <$type as $crate::setting::Setting>::parse(text).map(|value| self.$key = value),
                    ), )*
                    _ => None,
                }
            }

            fn settings(&self) -> Vec<$crate::section::Key> {
                vec![ $( $crate::section::Key {
                    section: $section,
                    name: stringify!($key),
                    value: $crate::setting::Setting::text(&self.$key),
                    about: concat!($($doc,)+),
                    flag: [$($flag)?].first().copied(),
                }, )* ]
            }

            $( fn problems(&self) -> Vec<String> {
                let problems: fn(&Self) -> Vec<String> = $problems;
                problems(self)
            } )?
        }
    };
}
pub(crate) use section;
