use proptest::prelude::*;

use super::*;

#[test]
fn credentials_are_replaced_and_their_context_is_kept() {
    for (text, expected) in [
        ("./test postgres://app:s3cret@db/app -v", "./test postgres://app:***@db/app -v"),
        ("redis://:s3cret@db:6379/0", "redis://:***@db:6379/0"),
        ("amqp://me@corp:p/w#rd@x@mq/v?a=b@c", "amqp://me@corp:***@mq/v?a=b@c"),
        ("a=http://u:1234@db1:2380,b=http://u:é@[::1]:2380", "a=http://u:***@db1:2380,b=http://u:***@[::1]:2380"),
        ("git clone https://ghp_abc@example.com/x", "git clone https://***@example.com/x"),
        ("-dsn app:s3cret@tcp(db:3306)/app", "-dsn app:***@tcp(db:3306)/app"),
        ("app:s3cret@tcp6([::1])/app app:s3cret@unix(/run/x)/app", "app:***@tcp6([::1])/app app:***@unix(/run/x)/app"),
        ("host=db password = s3cret sslpassword= s3cret port=1", "host=db password = *** sslpassword= *** port=1"),
        (r"A_PASSWORD='x\' B_PASSWORD='s3 cret'", "A_PASSWORD='***' B_PASSWORD='***'"),
        (r#"x "host=db password='a \' b' port=1" y"#, r#"x "host=db password='***' port=1" y"#),
        ("PGPASSWORD=s3cret psql", "PGPASSWORD=*** psql"),
        ("REDISCLI_AUTH=s3cret VALKEYCLI_AUTH=s3cret x", "REDISCLI_AUTH=*** VALKEYCLI_AUTH=*** x"),
        ("CONSUL_HTTP_TOKEN=s3cret consul x -token=s3cret", "CONSUL_HTTP_TOKEN=*** consul x -token=***"),
        ("curl -H 'X-Consul-Token: s3cret' x", "curl -H 'X-Consul-Token: ***' x"),
        ("MYSQL_PWD='a b' mysql", "MYSQL_PWD='***' mysql"),
        ("psql 'host=db password=s3cret' -c x", "psql 'host=db password=***' -c x"),
        ("x --password a'^ b' y", "x --password ***' y"),
        ("x '--password=a b' y", "x '--password=***' y"),
        ("x --password s3cret --api-key \"a b\" y", "x --password *** --api-key \"***\" y"),
        ("x --password \\\n  s3cret y", "x --password \\\n  *** y"),
        ("['x', '--token', 's3cret', 'y']", "['x', '--token', '***', 'y']"),
        (r#"invalid "x --password \"a b\" y""#, r#"invalid "x --password \"***\" y""#),
        (r#"{"password":"a\"b","user":"c"}"#, r#"{"password":"***","user":"c"}"#),
        ("password = \"a b\"\nnext", "password = \"***\"\nnext"),
        ("etcdctl --user root:s3cret get k", "etcdctl --user root:*** get k"),
        ("etcdctl --user='root:a b' get k", "etcdctl --user='root:***' get k"),
        ("ETCDCTL_USER=root:s3cret; curl -u me:s3cret x", "ETCDCTL_USER=root:*** curl -u me:*** x"),
        ("curl -H 'X-Api-Key: s3cret' -H 'X-Id: 7' x", "curl -H 'X-Api-Key: ***' -H 'X-Id: 7' x"),
        ("isql 'Uid=sa;Pwd=s3cret' x", "isql 'Uid=sa;Pwd=***' x"),
        ("curl -H 'Authorization: Bearer a.b=' x", "curl -H 'Authorization: Bearer ***' x"),
        ("docker exec r /usr/bin/redis-cli -h db -a s3cret ping", "docker exec r /usr/bin/redis-cli -h db -a *** ping"),
        ("x=$(valkey-cli \\\n -a 'a b' get k)", "x=$(valkey-cli \\\n -a '***' get k)"),
        (r#"["redis-cli","-a","s3cret"]"#, r#"["redis-cli","-a","***"]"#),
        (
            "mysql -uroot -ps3cret db; mysql -p'a b'; mysql '-pa b'",
            "mysql -uroot -p*** db; mysql -p'***'; mysql '-p***'",
        ),
        ("curl -sSu root:s3cret db", "curl -sSu root:*** db"),
        (
            "etcdctl user add bob:s3cret && etcdctl user add 'eve:a b'",
            "etcdctl user add bob:*** && etcdctl user add 'eve:***'",
        ),
        (
            "key: |\n  -----BEGIN PRIVATE KEY-----\n  ab+/\n  cd==\n  -----END PRIVATE KEY-----\n",
            "key: |\n  -----BEGIN PRIVATE KEY-----\n***\n\n-----END PRIVATE KEY-----\n",
        ),
        ("mysql -psecret db", "mysql -p*** db"),
        ("mysqldump -A -ps3cret && sqlcmd -W -P s3cret", "mysqldump -A -p*** && sqlcmd -W -P ***"),
        ("sshpass -p s3cret ssh -p 22 db", "sshpass -p *** ssh -p 22 db"),
        ("mongosh -u a -p s3cret && sqlcmd -P s3cret", "mongosh -u a -p *** && sqlcmd -P ***"),
        ("db:\n  password: s3cret\n  - token: s3cret # x\n", "db:\n  password: ***\n  - token: *** # x\n"),
        (
            "-----BEGIN EC PRIVATE KEY-----\nab+/\ncd==\n-----END EC PRIVATE KEY-----\nnext",
            "-----BEGIN EC PRIVATE KEY-----\n***\n\n-----END EC PRIVATE KEY-----\nnext",
        ),
    ] {
        assert_eq!(mask(text), expected);
        assert_eq!(mask(expected), expected);
    }
}

#[test]
fn text_without_credentials_is_unchanged() {
    for text in [
        "postgres://app@db1:5432/app http://db:8080/users/a@b http://[fd00::1]:80/@me https://x/?mail=a@b",
        r#"{"url":"http://db:80","mail":"a@b"} {"url":"http://db","mail":"a@b"}"#,
        "docker run --user 1000:1000 x; date -u +%H:%M; redis-cli -u redis://db:6379; etcdctl --user root get k",
        "psql --no-password db; login --password-stdin x; x --password --verbose; PWD=/tmp tokens=5 password=",
        "invalid password: try again; the sentinel needs a password; set REDISCLI_AUTH",
        "[sudo] password for tester: ",
        "redis-cli -p 6379 ping | grep -a PONG; redis-cli ping && ls -a /; redis-cli ping\nls -a /",
        "mysql -p app; mysql -P3306; find /var/lib/mysql -print; docker run --name mongo -p 27017:27017 mongo",
        "expected -----BEGIN PRIVATE KEY----- in the file; docker run -tu 1000:1000 app",
        "password: not set\nwrong password: retrying\n-----BEGIN CERTIFICATE-----\nabcd\n",
    ] {
        assert_eq!(mask(text), text);
    }
}

#[test]
fn a_private_key_is_masked_across_the_end_of_a_block() {
    let key = format!("-----BEGIN PRIVATE KEY-----\n{}-----END PRIVATE KEY-----\n", "QUJD\n".repeat(100));
    let text = "x\n".repeat(usize::try_from(BLOCK_BYTES).unwrap() / 2 - 50) + &key;
    let masked = io::read_to_string(Masked::new(text.as_bytes())).unwrap();
    assert!(!masked.contains("QUJD") && masked.ends_with("-----END PRIVATE KEY-----\n"));
}

#[test]
fn the_value_of_a_secret_variable_is_masked_anywhere_unless_it_looks_like_other_text() {
    remember_variables([
        ("DB_PASSWORD", "tr0ub\"4dor"),
        ("API_TOKEN", "4dor-and-more\nsecond-line"),
        ("DATABASE_URL", "postgres://app:in-the-url@db/app"),
        ("A_PASSWORD", "postgres"),
        ("B_PASSWORD", "ab-12"),
        ("DB_USER", "harmless-name"),
        ("ETCD_INITIAL_CLUSTER_TOKEN", "cluster-1"),
    ]);
    remember_assignments("export A_SECRET=assigned-1; B_TOKEN=$FROM_ELSEWHERE x --cluster-token=cluster-1");
    remember_assignments("C_PASSWORD=before-operator;./test");
    assert_eq!(mask("got before-operator"), "got ***");

    let text = r#"<tr0ub"4dor> "tr0ub\"4dor" tr0ub"4dor-and-more second-line in-the-url assigned-1"#;
    assert_eq!(mask(text), r#"<***> "***" *** *** *** ***"#);
    let harmless = "postgres ab-12 harmless-name $FROM_ELSEWHERE cluster-1 db/app";
    assert_eq!(mask(harmless), harmless);
}

#[test]
fn a_stream_is_masked_across_blocks_and_keeps_binary_data() {
    for padding in (0..40).map(|less| usize::try_from(BLOCK_BYTES).unwrap() - less) {
        let text = |secret: &str| [&vec![0xff; padding], format!(" pg://app:{secret}@db\n\0end").as_bytes()].concat();
        let mut masked = Vec::new();
        Masked::new(text("s3cret").as_slice()).read_to_end(&mut masked).unwrap();
        assert!(masked == text("***"), "{padding}");
    }
}

proptest! {
    #[test]
    fn masking_keeps_any_text_valid(
        pieces in prop::collection::vec(prop::sample::select(vec![
            "://", ":", "@", "@tcp(", "=", "'", "\"", "\\", " ", "\n", "/", ",", "é", "1", "http", "--user", "password",
            "--token", "Authorization: Basic", "mysql -p", "redis-cli -a", "-----BEGIN PRIVATE KEY",
        ]), 0..12),
    ) {
        let masked = mask(&pieces.concat());
        prop_assert!(!masked.contains(char::REPLACEMENT_CHARACTER));
    }

    /// The advice to use sudo repeats the command line.
    #[test]
    fn no_part_of_a_password_in_a_suggested_command_remains(
        word in r"host=a password ?= ?('QQ([a-z ,;:$]|\\'){0,6}ZZ'|QQ([a-z$]|\\ ){0,6}ZZ)( port=1)?|u:QQ[!-~]{0,6}ZZ@tcp6?\(a\)/db"
    ) {
        let masked = mask(&format!("playdead dead-host {} --for 1s", crate::shell::quote(mask(&word))));
        prop_assert!(!masked.contains("QQ") && !masked.contains("ZZ"), "{}: {}", word, masked);
    }

    /// `storm` quotes its command in this way.
    #[test]
    fn no_part_of_a_shell_quoted_password_remains(middle in "[ -~]{0,6}") {
        let password = format!("QQ{middle}ZZ");
        for words in [vec!["--password".to_owned(), password.clone()], vec![format!("--user=root:{password}")]] {
            let masked = mask(&shlex::try_join(words.iter().map(String::as_str)).unwrap());
            prop_assert!(!masked.contains("QQ") && !masked.contains("ZZ"), "{}", masked);
        }
    }
}
