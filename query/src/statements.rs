//! Running a statement (`execute`), finding out its parameters before (`prepare`), and a file for each that is no query.

pub(crate) mod audit;
pub(crate) mod backups;
pub(crate) mod channels;
pub(crate) mod copy;
pub(crate) mod copy_into;
pub(crate) mod ddl;
mod describe_rows;
pub(crate) mod dump;
pub(crate) mod execute;
pub(crate) mod explain;
pub(crate) mod external;
pub(crate) mod jobs;
pub(crate) mod lock;
pub(crate) mod nodes;
pub(crate) mod output;
pub(crate) mod policies;
pub(crate) mod prepare;
pub(crate) mod prepared;
pub(crate) mod returning;
pub(crate) mod roles;
pub(crate) mod running;
pub(crate) mod schedules;
pub(crate) mod series;
pub(crate) mod show;
pub(crate) mod temporary;
pub(crate) mod transaction;
pub(crate) mod views;
