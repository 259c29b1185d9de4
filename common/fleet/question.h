#pragma once

#include "common/fleet/desired_state.h"
#include "common/security/keys.h"

// A gateway asks a connected device a question, and the device answers at once. Both messages are
// encrypted, and neither enters a log or a table (docs/internals/management.md, "Questions").
namespace dunlin::fleet {

// A question goes to the topic of the desired state. The answer goes to <cell>/answer/<device>.
inline constexpr char kAnswerTopic[] = "answer/";
inline constexpr std::size_t kAnswerBytesMax = 64 * 1024;
inline constexpr Duration kTestMax = std::chrono::seconds(60);

struct Question {
  enum class Kind : std::uint8_t {
    system,          // describe the machine and its inputs
    system_and_log,  // and add the recent log
    configuration,   // report the outline of the configuration; this has no answer
    test,            // run `input` for at most `wait`
  };
  Kind kind = Kind::system;
  std::string input = {};
  Settings settings = {};  // all settings of that input, in place of those that the device has
  Duration wait{};

  // The answer is bound to the id, which only the device can read. That proves who has answered.
  std::array<std::uint8_t, 16> id = {};
  UtcMicros time = 0;    // by the gateway's clock
  Bytes reply_key = {};  // the gateway's public key
  NodeId signer = {};    // set by open_question(); zero in a fleet without certificates
  bool operator==(const Question&) const = default;
};

// Returns whether a message on the topic of the desired state is a question.
bool is_question(ByteView message);
// Encrypts a question to `device_key`, and signs it as sign_message() does.
Result<Bytes> seal_question(const Question& question, ByteView device_key, Signer& signer,
                            ByteView certificate);
// Checks the signer as open_message() does, and has the same errors.
Result<Question> open_question(ByteView message, const Recipient& recipient,
                               const security::NodeKey& key);

Result<Bytes> seal_answer(const Question& question, std::string_view text);
// Returns `untrusted` unless the device has sent `message` for this question.
Result<std::string> open_answer(const Question& question, ByteView message,
                                const security::NodeKey& key);

}  // namespace dunlin::fleet
