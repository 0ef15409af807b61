//! API tokens in the catalog: their stored form, and the index of their hashes.

use meta::{Catalog, Command, LoginMethod, User, UserChange};
use model::UserId;

/// A user's row as 0.3.0 stores it.
const ROW: &str = r#"{"id":2,"name":"ada","verifier":null,"admin":false,"comment":"","must_change_password":false,"rsa_public_key":null,"login":"token","tokens":[{"name":"a","hash":"ab","created_ns":1,"valid_until_ns":9}]}"#;

#[test]
fn a_stored_user_keeps_its_login_method_and_tokens() {
    let user: User = serde_json::from_str(ROW).unwrap();
    assert_eq!(user.login, LoginMethod::Token);
    assert_eq!([8, 9].map(|now_ns| user.tokens[0].is_expired(now_ns)), [false, true]);
    assert_eq!(serde_json::to_string(&user).unwrap(), ROW);
}

#[test]
fn a_hash_can_move_to_an_earlier_user_in_one_change() {
    let token = serde_json::from_str::<User>(ROW).unwrap().tokens.remove(0);
    let alter = |user, change| Command::AlterUser { user: UserId(user), change };
    let create = Command::All(vec![
        Command::Bootstrap { verifier: None },
        Command::CreateUser(serde_json::from_str(ROW).unwrap()),
        alter(2, UserChange::AddToken(token.clone())),
    ]);
    let before = Catalog::default().with(&create).unwrap();
    let drop = alter(2, UserChange::DropToken(token.name.clone()));
    let moved = Command::All(vec![drop, alter(1, UserChange::AddToken(token))]);
    let after = before.with(&moved).unwrap();
    let owners = [&before, &after].map(|catalog| catalog.token_by_hash("ab").unwrap().0.id);
    assert_eq!(owners, [UserId(2), UserId(1)]);
}
