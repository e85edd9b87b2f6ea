//! The integration tests. They run the real binary and drive it with kubectl and plain HTTP
//! requests.

mod it {
    mod audit;
    mod auth;
    mod backup;
    mod bad_input;
    mod bindings;
    mod client_go;
    mod crash;
    mod deploy;
    mod drain;
    mod etcd;
    mod exchange;
    mod external;
    mod files;
    mod front;
    mod full_disk;
    mod garbage;
    mod golden;
    mod guide;
    mod health;
    mod helm;
    mod isolation;
    mod leader;
    mod manifest;
    mod objects;
    mod observability;
    mod outbound;
    mod paths;
    mod plugins;
    mod postgres;
    mod providers;
    mod real;
    mod release;
    mod restart;
    mod roll;
    mod shared_file;
    mod startup_errors;
    mod store;
    mod transcript;
    mod unknown;
    mod unreadable;
    mod watch;
    mod workspaces;
}
