#pragma once

#include <future>
#include <list>
#include <set>
#include <thread>

#include "agent/manage/device.h"
#include "agent/manage/link_orders.h"

namespace dunlin::agent {

// Runs the commands of the desired state, each at most once.
//
// The file `commands` lists a command before it starts, so a restart does not run it again. A
// command waits until the device knows the time and reaches a gateway. Programs run on threads of
// their own, so a slow program delays no other command.
class Commands final : public Handler {
 public:
  explicit Commands(Device& device);

  void desire(const fleet::DesiredMessage& desired) override;
  Duration work() override;

 private:
  struct Begun {
    fleet::Command command;
    std::string state = {}, detail = {};  // the result; empty until the command has ended
    bool repeated = false;                // this process has already resent the result
  };
  struct Running {
    fleet::Command command;
    std::future<fleet::Report> result;
    std::jthread thread;
  };

  Result<void> read();
  Result<void> write() const;
  void begin(const fleet::Command& command, UtcMicros now);
  // Runs a command and returns its result. Returns nothing for a program, a restart or a reboot,
  // because work() reports their results later.
  Result<std::optional<fleet::Report>> run(const fleet::Command& command);
  void start_program(const fleet::Command& command, const AgentConfig::AllowedProgram& program);
  void report(const fleet::Command& command, fleet::Report result);

  Device& device_;
  std::map<std::string, Begun> begun_;     // by id
  std::vector<fleet::Command> cut_short_;  // commands that were running when the agent stopped
  bool list_lost_ = false;                 // the file was damaged, so any command may have run
  std::deque<fleet::Command> waiting_;
  std::set<std::string> listed_;   // ids of the commands in the desired state
  bool gateway_is_there_ = false;  // a gateway has answered since the desired state arrived
  // When the desired state was signed. The present time cannot be earlier, whatever our clock says.
  UtcMicros signed_at_ = 0;
  PromisedBytes promised_;
  std::list<Running> running_;
};

}  // namespace dunlin::agent
