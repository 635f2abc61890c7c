//! Tests of transitions and restores.
