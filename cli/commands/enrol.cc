#include <cstdio>
#include <fstream>
#include <memory>

#include "cli/authority/enrolment.h"
#include "cli/commands/commands.h"
#include "common/base/wall_clock.h"

namespace dunlin::cli {

namespace {

// Ask for renewal when a certificate expires within this time. A fraction of the validity period
// would not work: gateways' certificates start in 1970, so they would always seem nearly expired.
constexpr UtcMicros kRenewBefore = 275 * UtcMicros{86'400'000'000};

struct EnrolOptions {
  std::string data_dir = "/var/lib/dunlin-agent";
  std::string token_file;
  std::string gateway;
  bool now = false;
};

Result<int> report(const Result<security::Membership>& membership) {
  if (!membership.ok()) return membership.error();
  const security::Certificate& certificate = membership->certificate;
  std::printf("node %s of the fleet %s, named %s, is valid until %s\n",
              certificate.node().to_string().c_str(), certificate.member()->fleet.c_str(),
              certificate.member()->name.c_str(), day_of(certificate.validity().until).c_str());
  return kOk;
}

Result<int> run_enrol(const EnrolOptions& args) {
  std::ifstream file(args.token_file);
  std::string text;
  if (!std::getline(file, text))
    return {Errc::not_found, "cannot read a token from " + args.token_file};
  DUNLIN_ASSIGN(const security::Token token, security::read_token(text));
  return report(enrol(token, args.data_dir, utc_now()));
}

Result<int> run_renew(const EnrolOptions& args) {
  const auto there = security::load_membership(args.data_dir);
  if (there.ok() && *there && !args.now) {
    const UtcMicros now = utc_now();
    const security::Validity& valid = (*there)->certificate.validity();
    // If the clock is not set, always ask the gateway, which decides whether renewal is due.
    if (now > kEarliestPlausibleUtc && now < valid.until - kRenewBefore) {
      std::printf("no need to renew yet: valid until %s\n", day_of(valid.until).c_str());
      return kOk;
    }
  }
  return report(renew(args.data_dir, args.gateway, utc_now()));
}

}  // namespace

void add_enrol_commands(CLI::App& app, Command& chosen) {
  const auto args = std::make_shared<EnrolOptions>();
  const auto data_dir = [&](CLI::App* command) {
    command->add_option("--data-dir", args->data_dir,
                        "Data directory of the agent (default: /var/lib/dunlin-agent)");
    return command;
  };
  CLI::App* command = data_dir(app.add_subcommand("enrol", "Make this device a member of a fleet"));
  command
      ->add_option("--token-file", args->token_file, "File with a token from `dunlin fleet token`")
      ->required();
  command->callback([&chosen, args] { chosen = [args] { return run_enrol(*args); }; });
  command = data_dir(app.add_subcommand("renew", "Renew the certificate of this device"));
  command->add_option("--gateway", args->gateway,
                      "https://HOST:PORT of the gateway (default: from the bundle or token)");
  command->add_flag("--now", args->now, "Renew the certificate even if it stays valid for long");
  command->callback([&chosen, args] { chosen = [args] { return run_renew(*args); }; });
}

}  // namespace dunlin::cli
