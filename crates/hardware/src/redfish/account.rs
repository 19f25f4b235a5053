//! The login's own account, and its password (DSP0268, `AccountService` and `ManagerAccount`).
//!
//! A BMC that demands a new password serves only that account, and should name it in its refusal
//! (DSP0266 13.5). Some name none, so the usual paths are tried, and the user name is compared.

use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::answer::{Answer, DELL_DEFAULT_PASSWORD};
use super::resource::Resource;
use super::service::{Service, own_path, resource};
use crate::account::PasswordWay;
use crate::{Account, FenceCheck, HardwareError};

/// Source: Dell's iDRAC-Redfish-Scripting. The factory's account, `root`, is user 2.
const DELL_ATTRIBUTES: &str = "Managers/iDRAC.Embedded.1/Oem/Dell/DellAttributes/iDRAC.Embedded.1";
const DELL_FACTORY_USER: (&str, &str) = ("root", "Users.2.Password");

pub(super) async fn find(service: &Service) -> Result<Account, HardwareError> {
    let service = &service.for_password("");
    let username = service.login.as_ref().map_or("", |login| &login.username);
    let path = format!("{}AccountService", service.root_path);
    let answer = service.look_at(&path).await?;
    let request = answer.request.clone();
    let mut lengths = 0..=u64::MAX;
    let (mut paths, mut needs_action) = (Vec::new(), false);
    if answer.demands_new_password() {
        if answer.mentions(&[DELL_DEFAULT_PASSWORD]) && username == DELL_FACTORY_USER.0 {
            let path = format!("{}{DELL_ATTRIBUTES}", service.root_path);
            return Ok(Account { lengths, path, way: PasswordWay::DellAttribute });
        }
        paths.extend(named_account(&answer));
    } else if answer.status.as_u16() != 403 {
        let accounts = resource(&path, answer.accepted()?)?;
        let limit = |name| Some(accounts.amount(name)).filter(|limit| *limit > 0);
        lengths =
            accounts.amount("/MinPasswordLength")..=limit("/MaxPasswordLength").unwrap_or(u64::MAX);
        needs_action = accounts.flag("/RequireChangePasswordAction")? == Some(true);
        if let Some(collection) = service.linked(&accounts, "/Accounts").await? {
            paths = service.member_paths(collection).await?;
        }
    }
    // OpenBMC names an account after its user. XCC's first is 1, and that of most others is 2.
    paths.extend([username, "1", "2"].map(|id| format!("{path}/Accounts/{id}")));
    // One at a time, so that a password that has just become wrong is sent only once.
    for path in paths {
        let answer = service.look_at(&path).await?;
        if answer.status.is_client_error() && !answer.refusal().is_retryable() {
            continue;
        }
        let account = resource(&path, answer.accepted()?)?;
        if account.body["UserName"] != username {
            continue;
        }
        let action = account.text("/Actions/#ManagerAccount.ChangePassword/target")?;
        return Ok(match action.filter(|_| needs_action) {
            Some(target) => Account { lengths, path: target.to_owned(), way: PasswordWay::Action },
            None => Account { lengths, path, way: PasswordWay::Property(account.etag.clone()) },
        });
    }
    let reason = format!(
        "the BMC shows no account `{username}`; only a local account's password can be changed"
    );
    Err(request.failed(reason, false))
}

fn messages(answer: &Answer) -> Vec<Value> {
    answer.json()["error"]["@Message.ExtendedInfo"].as_array().cloned().unwrap_or_default()
}

fn named_account(answer: &Answer) -> Option<String> {
    let messages = messages(answer);
    let mut arguments = messages.iter().filter_map(|message| message["MessageArgs"][0].as_str());
    arguments.find(|argument| argument.contains("/Accounts/")).map(own_path)
}

pub(super) async fn change_password(
    service: &Service,
    account: &Account,
    password: &str,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let service = &service.for_password(password);
    let _alone = service.memory.login.write().await;
    service.memory.lock().history.changed_at = Some(Instant::now());
    let target = |etag| Resource {
        path: account.path.clone(),
        request: service.request(&Method::PATCH, &account.path),
        etag,
        allow: None,
        body: Value::Null,
    };
    let answer = match &account.way {
        PasswordWay::Property(etag) => {
            service.patch(&target(etag.clone()), &json!({"Password": password}), entitled).await
        }
        PasswordWay::DellAttribute => {
            let body = json!({"Attributes": {DELL_FACTORY_USER.1: password}});
            service.patch(&target(None), &body, entitled).await
        }
        PasswordWay::Action => {
            let body =
                json!({"NewPassword": password, "SessionAccountPassword": service.password()});
            service.post(&account.path, &body, entitled).await
        }
    };
    let answer = answer?;
    service.log_out().await;
    if answer.status.is_success() {
        // A PATCH can succeed, and name the properties that it has not changed (DSP0266 7.6).
        let notes =
            answer.json()["Password@Message.ExtendedInfo"].as_array().cloned().unwrap_or_default();
        let is_refusal = |note: &&Value| {
            ["Severity", "MessageSeverity"]
                .iter()
                .any(|key| note[*key] == "Warning" || note[*key] == "Critical")
        };
        let Some(refusal) = notes.iter().find(is_refusal) else { return Ok(()) };
        let [message, rule] =
            ["Message", "Resolution"].map(|key| refusal[key].as_str().unwrap_or_default());
        let text = answer.request.masked(&format!("{message} {rule}"));
        return Err(answer.request.failed(text.trim_end(), false));
    }
    // The rule that the password has broken is often only in the resolution.
    let messages = messages(&answer);
    let resolutions = messages.iter().filter_map(|message| message["Resolution"].as_str());
    let resolutions = resolutions.filter(|text| text.trim_end_matches('.') != "None");
    let rule = answer.request.masked(&Vec::from_iter(resolutions).join(" "));
    let text = format!("{} {rule}", answer.summary());
    Err(answer.request.failed(text.trim_end(), answer.refusal().is_retryable()))
}
