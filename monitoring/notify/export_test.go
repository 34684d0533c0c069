package notify

// EncodeSlack returns the post for a message.
var EncodeSlack = encodeSlack
